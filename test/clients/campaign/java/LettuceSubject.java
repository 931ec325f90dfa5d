import io.lettuce.core.*;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.cluster.*;
import io.lettuce.core.cluster.api.async.RedisClusterAsyncCommands;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.pubsub.*;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Function;

final class LettuceSubject implements Driver.Subject {
    private final RedisClusterCommands<String, String> commands;
    private final RedisClusterAsyncCommands<String, String> pipelined;
    private final StatefulRedisPubSubConnection<String, String> subscriber;
    /** Gives the connection for a transaction on a key. */
    private final Function<String, RedisCommands<String, String>> nodeOf;

    LettuceSubject(String way, boolean isTuned, List<Integer> ports) {
        if (way.equals("cluster")) {
            var client = RedisClusterClient.create(ports.stream().map(port -> RedisURI.create(Driver.HOST, port)).toList());
            if (isTuned) client.setOptions(tunedOptions());
            var connection = client.connect();
            commands = connection.sync();
            pipelined = connection.async();
            subscriber = client.connectPubSub();
            nodeOf = key -> {
                var node = connection.getPartitions().getMasterBySlot(SlotHash.getSlot(key));
                return connection.getConnection(node.getNodeId()).sync();
            };
            return;
        }
        var client = RedisClient.create(way.equals("sentinel") ? sentinels(ports) : RedisURI.create(Driver.HOST, ports.get(0)));
        var connection = client.connect();
        commands = connection.sync();
        pipelined = connection.async();
        subscriber = client.connectPubSub();
        var own = client.connect().sync();
        nodeOf = key -> own;
    }

    private static ClusterClientOptions tunedOptions() {
        var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(1)).build();
        var timeouts = TimeoutOptions.enabled(Duration.ofSeconds(2));
        return ClusterClientOptions.builder().topologyRefreshOptions(refresh).timeoutOptions(timeouts).build();
    }

    private static RedisURI sentinels(List<Integer> ports) {
        var builder = RedisURI.builder().withSentinelMasterId(Driver.MASTER);
        for (int port : ports) builder.withSentinel(Driver.HOST, port);
        return builder.build();
    }

    public long increment(String key) {
        return commands.incr(key);
    }

    public String get(String key) {
        return commands.get(key);
    }

    public List<?> pipeline(List<String> keys) throws Exception {
        var values = new ArrayList<Long>();
        for (var future : keys.stream().map(pipelined::incr).toList()) values.add(future.get());
        return values;
    }

    public List<?> transaction(List<String> keys) {
        var node = nodeOf.apply(keys.get(0));
        node.multi();
        keys.forEach(node::incr);
        return node.exec().stream().toList();
    }

    public List<String> scan(String pattern) {
        return ScanIterator.scan(commands, ScanArgs.Builder.matches(pattern).limit(1000)).stream().toList();
    }

    public void subscribe(String channel, Consumer<String> listener) {
        subscriber.addListener(new RedisPubSubAdapter<>() {
            @Override
            public void message(String from, String message) {
                listener.accept(message);
            }
        });
        subscriber.sync().subscribe(channel);
    }

    public void publish(String channel, String message) {
        commands.publish(channel, message);
    }
}
