package main

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

type goRedis struct{ redis.UniversalClient }

func openGoRedis(way string, isTuned bool, nodes []string) subject {
	switch way {
	case "single":
		return goRedis{redis.NewClient(&redis.Options{Addr: nodes[0]})}
	case "gateway":
		options := redis.Options{Addr: nodes[0]}
		if isTuned {
			options.ReadTimeout = 35 * time.Second
		}
		return goRedis{redis.NewClient(&options)}
	case "sentinel":
		return goRedis{redis.NewFailoverClient(&redis.FailoverOptions{MasterName: master, SentinelAddrs: nodes})}
	}
	options := redis.ClusterOptions{Addrs: nodes}
	if isTuned {
		options.ClusterStateReloadInterval = time.Second
		options.DialerRetries = 1
	}
	return goRedis{redis.NewClusterClient(&options)}
}

func (c goRedis) increment(key string) int64        { return must(c.Incr(ctx, key).Result()) }
func (c goRedis) pipeline(keys []string) []int64    { return incrementAll(c.Pipeline(), keys) }
func (c goRedis) transaction(keys []string) []int64 { return incrementAll(c.TxPipeline(), keys) }
func (c goRedis) publish(channel, message string)   { must(c.Publish(ctx, channel, message).Result()) }

func (c goRedis) get(key string) string {
	value, err := c.Get(ctx, key).Result()
	if err == redis.Nil {
		return "null"
	}
	return must(value, err)
}

func incrementAll(pipeline redis.Pipeliner, keys []string) (values []int64) {
	for _, key := range keys {
		pipeline.Incr(ctx, key)
	}
	for _, command := range must(pipeline.Exec(ctx)) {
		values = append(values, command.(*redis.IntCmd).Val())
	}
	return values
}

func (c goRedis) scan(pattern string) (keys []string) {
	var lock sync.Mutex
	scanNode := func(ctx context.Context, node *redis.Client) error {
		lock.Lock()
		defer lock.Unlock()
		found := node.Scan(ctx, 0, pattern, 1000).Iterator()
		for found.Next(ctx) {
			keys = append(keys, found.Val())
		}
		return found.Err()
	}
	var err error
	if cluster, isCluster := c.UniversalClient.(*redis.ClusterClient); isCluster {
		err = cluster.ForEachMaster(ctx, scanNode)
	} else {
		err = scanNode(ctx, c.UniversalClient.(*redis.Client))
	}
	return must(keys, err)
}

func (c goRedis) subscribe(channel string, listener func(string)) {
	go func() {
		for message := range c.Subscribe(ctx, channel).Channel() {
			listener(message.Payload)
		}
	}()
}
