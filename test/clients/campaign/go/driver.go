// Makes the calls that drivers.ts asks for, each in a goroutine of its own.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
)

const master = "mymaster"

var (
	ctx                = context.Background()
	subjects, messages sync.Map
)

// A subject panics with the library's error.
type subject interface {
	increment(key string) int64
	get(key string) string
	pipeline(keys []string) []int64
	transaction(keys []string) []int64
	scan(pattern string) []string
	subscribe(channel string, listener func(string))
	publish(channel, message string)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func open(words []string) subject {
	var nodes []string
	for _, port := range words[3:] {
		nodes = append(nodes, "127.0.0.1:"+port)
	}
	if words[0] == "rueidis" {
		return openRueidis(words[1], words[2] == "tuned", nodes)
	}
	return openGoRedis(words[1], words[2] == "tuned", nodes)
}

func call(name, verb string, words []string) any {
	found, _ := subjects.Load(name)
	client, _ := found.(subject)
	switch verb {
	case "open":
		subjects.Store(name, open(words))
	case "subscribe":
		client.subscribe(words[0], func(message string) { messages.Store(words[0], message) })
	case "publish":
		client.publish(words[0], words[1])
	case "received":
		message, _ := messages.Load(words[0])
		return message
	case "increment":
		return client.increment(words[0])
	case "get":
		return client.get(words[0])
	case "pipeline":
		return client.pipeline(words)
	case "transaction":
		return client.transaction(words)
	case "scan":
		return client.scan(words[0])
	default:
		panic(verb)
	}
	return ""
}

func answer(words []string) {
	defer func() {
		if err := recover(); err != nil {
			fmt.Printf("%s error %q\n", words[0], err)
		}
	}()
	fmt.Println(words[0], "ok", strings.Trim(fmt.Sprint(call(words[1], words[2], words[3:])), "[]"))
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		go answer(strings.Fields(lines.Text()))
	}
}
