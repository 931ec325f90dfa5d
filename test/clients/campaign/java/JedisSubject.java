import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import redis.clients.jedis.*;
import redis.clients.jedis.util.JedisClusterCRC16;

final class JedisSubject implements Driver.Subject {
    private final UnifiedJedis client;

    JedisSubject(String way, boolean isTuned, List<Integer> ports) {
        var nodes = ports.stream().map(port -> new HostAndPort(Driver.HOST, port)).collect(Collectors.toSet());
        if (way.equals("single")) client = RedisClient.create(Driver.HOST, ports.get(0));
        else if (way.equals("sentinel"))
            client = RedisSentinelClient.builder().masterName(Driver.MASTER).sentinels(nodes).build();
        else {
            var builder = RedisClusterClient.builder().nodes(nodes);
            if (isTuned) builder.topologyRefreshPeriod(Duration.ofSeconds(1)).maxTotalRetriesDuration(Duration.ofSeconds(2));
            client = builder.build();
        }
    }

    public long increment(String key) {
        return client.incr(key);
    }

    public String get(String key) {
        return client.get(key);
    }

    public List<?> pipeline(List<String> keys) {
        try (var pipeline = client.pipelined()) {
            var responses = keys.stream().map(pipeline::incr).toList();
            pipeline.sync();
            return responses.stream().map(Response::get).toList();
        }
    }

    /** The cluster client has no multi(), but lends the connection of a slot. */
    public List<?> transaction(List<String> keys) {
        if (!(client instanceof RedisClusterClient cluster)) return run(client.multi(), keys);
        try (var connection = cluster.getConnectionFromSlot(JedisClusterCRC16.getSlot(keys.get(0)))) {
            return run(new Transaction(connection), keys);
        }
    }

    private static List<?> run(AbstractTransaction transaction, List<String> keys) {
        try (transaction) {
            keys.forEach(transaction::incr);
            return transaction.exec();
        }
    }

    public List<String> scan(String pattern) {
        return List.copyOf(client.scanIteration(1000, pattern).collect(new ArrayList<>()));
    }

    public void subscribe(String channel, Consumer<String> listener) {
        var subscriber = new JedisPubSub() {
            @Override
            public void onMessage(String from, String message) {
                listener.accept(message);
            }
        };
        new Thread(() -> client.subscribe(subscriber, channel)).start();
    }

    public void publish(String channel, String message) {
        client.publish(channel, message);
    }
}
