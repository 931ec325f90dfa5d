package main

import (
	"context"
	"time"

	"github.com/redis/rueidis"
)

type rueidisClient struct{ rueidis.Client }

func openRueidis(way string, isTuned bool, nodes []string) subject {
	options := rueidis.ClientOption{InitAddress: nodes}
	if way == "sentinel" {
		options.Sentinel.MasterSet = master
	}
	if way == "cluster" && isTuned {
		options.ClusterOption.ShardsRefreshInterval = time.Second
	}
	return rueidisClient{must(rueidis.NewClient(options))}
}

func (c rueidisClient) increment(key string) int64 {
	return must(c.Do(ctx, c.B().Incr().Key(key).Build()).AsInt64())
}

func (c rueidisClient) get(key string) string {
	value, err := c.Do(ctx, c.B().Get().Key(key).Build()).ToString()
	if rueidis.IsRedisNil(err) {
		return "null"
	}
	return must(value, err)
}

func (c rueidisClient) increments(keys []string) (commands rueidis.Commands) {
	for _, key := range keys {
		commands = append(commands, c.B().Incr().Key(key).Build())
	}
	return commands
}

func (c rueidisClient) pipeline(keys []string) (values []int64) {
	for _, result := range c.DoMulti(ctx, c.increments(keys)...) {
		values = append(values, must(result.AsInt64()))
	}
	return values
}

func (c rueidisClient) transaction(keys []string) []int64 {
	commands := append(rueidis.Commands{c.B().Multi().Build()}, c.increments(keys)...)
	results := c.DoMulti(ctx, append(commands, c.B().Exec().Build())...)
	return must(results[len(results)-1].AsIntSlice())
}

// Nodes() also has replicas and dead nodes. A read is repeated at a dead one until its deadline, and ROLE is not.
func (c rueidisClient) scan(pattern string) (keys []string) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for _, node := range c.Nodes() {
		if c.Mode() == rueidis.ClientModeCluster {
			role, err := node.Do(ctx, node.B().Role().Build()).ToArray()
			if err != nil || must(role[0].ToString()) != "master" {
				continue
			}
		}
		for cursor, hasMore := uint64(0), true; hasMore; hasMore = cursor != 0 {
			page := must(node.Do(ctx, node.B().Scan().Cursor(cursor).Match(pattern).Count(1000).Build()).AsScanEntry())
			keys, cursor = append(keys, page.Elements...), page.Cursor
		}
	}
	return keys
}

func (c rueidisClient) subscribe(channel string, listener func(string)) {
	go c.Receive(ctx, c.B().Subscribe().Channel(channel).Build(), func(message rueidis.PubSubMessage) {
		listener(message.Message)
	})
}

func (c rueidisClient) publish(channel, message string) {
	must(c.Do(ctx, c.B().Publish().Channel(channel).Message(message).Build()).AsInt64())
}
