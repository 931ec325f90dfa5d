import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import java.util.stream.Collectors;

/** Makes the calls that drivers.ts asks for, each on a thread of its own. */
public final class Driver {
    static final String HOST = "127.0.0.1";
    static final String MASTER = "mymaster";

    interface Subject {
        long increment(String key);
        String get(String key);
        List<?> pipeline(List<String> keys) throws Exception;
        List<?> transaction(List<String> keys);
        List<String> scan(String pattern);
        void subscribe(String channel, Consumer<String> listener);
        void publish(String channel, String message);
    }

    private static final Map<String, Subject> SUBJECTS = new ConcurrentHashMap<>();
    private static final Map<String, String> MESSAGES = new ConcurrentHashMap<>();

    private static Subject open(List<String> words) {
        String way = words.get(1);
        boolean isTuned = words.get(2).equals("tuned");
        List<Integer> ports = words.stream().skip(3).map(Integer::valueOf).toList();
        return switch (words.get(0)) {
            case "Jedis" -> new JedisSubject(way, isTuned, ports);
            case "Lettuce" -> new LettuceSubject(way, isTuned, ports);
            default -> new RedissonSubject(way, isTuned, ports);
        };
    }

    private static List<?> call(String name, String verb, List<String> words) throws Exception {
        Subject subject = SUBJECTS.get(name);
        String first = words.get(0);
        switch (verb) {
            case "open" -> SUBJECTS.put(name, open(words));
            case "subscribe" -> subject.subscribe(first, message -> MESSAGES.put(first, message));
            case "publish" -> subject.publish(first, words.get(1));
            case "received" -> { return List.of(MESSAGES.getOrDefault(first, "none")); }
            case "increment" -> { return List.of(subject.increment(first)); }
            case "get" -> { return List.of(String.valueOf(subject.get(first))); }
            case "pipeline" -> { return subject.pipeline(words); }
            case "transaction" -> { return subject.transaction(words); }
            case "scan" -> { return subject.scan(first); }
            default -> throw new IllegalArgumentException(verb);
        }
        return List.of();
    }

    private static String answer(List<String> words) {
        try {
            List<?> values = call(words.get(1), words.get(2), words.subList(3, words.size()));
            return "ok" + values.stream().map(value -> " " + value).collect(Collectors.joining());
        } catch (Throwable error) {
            return ("error " + error + ", " + error.getCause()).replaceAll("\\s", " ");
        }
    }

    static void main() {
        var threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            List<String> words = List.of(line.split(" "));
            threads.execute(() -> IO.println(words.get(0) + " " + answer(words)));
        });
        System.exit(0);
    }
}
