import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;
import org.redisson.Redisson;
import org.redisson.api.BatchOptions;
import org.redisson.api.RedissonClient;
import org.redisson.api.options.KeysScanOptions;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import org.redisson.config.ConstantDelay;

final class RedissonSubject implements Driver.Subject {
    private final RedissonClient client;

    RedissonSubject(String way, boolean isTuned, List<Integer> ports) {
        String[] nodes = ports.stream().map(port -> "redis://" + Driver.HOST + ":" + port).toArray(String[]::new);
        var config = new Config().setCodec(StringCodec.INSTANCE);
        var delay = new ConstantDelay(Duration.ofMillis(200));
        if (way.equals("single")) config.useSingleServer().setAddress(nodes[0]);
        else if (way.equals("sentinel")) {
            var servers = config.useSentinelServers().setMasterName(Driver.MASTER).addSentinelAddress(nodes);
            if (isTuned) servers.setRetryDelay(delay).setTimeout(1000);
        } else {
            var servers = config.useClusterServers().addNodeAddress(nodes);
            if (isTuned) servers.setScanInterval(500).setRetryDelay(delay).setTimeout(1000);
        }
        client = Redisson.create(config);
    }

    public long increment(String key) {
        return client.getAtomicLong(key).incrementAndGet();
    }

    public String get(String key) {
        return client.<String>getBucket(key).get();
    }

    public List<?> pipeline(List<String> keys) {
        return batch(BatchOptions.defaults(), keys);
    }

    public List<?> transaction(List<String> keys) {
        return batch(BatchOptions.defaults().executionMode(BatchOptions.ExecutionMode.IN_MEMORY_ATOMIC), keys);
    }

    private List<?> batch(BatchOptions options, List<String> keys) {
        var batch = client.createBatch(options);
        for (String key : keys) batch.getAtomicLong(key).incrementAndGetAsync();
        return batch.execute().getResponses();
    }

    public List<String> scan(String pattern) {
        return client.getKeys().getKeysStream(KeysScanOptions.defaults().pattern(pattern).chunkSize(1000)).toList();
    }

    public void subscribe(String channel, Consumer<String> listener) {
        client.getTopic(channel).addListener(String.class, (from, message) -> listener.accept(message));
    }

    public void publish(String channel, String message) {
        client.getTopic(channel).publish(message);
    }
}
