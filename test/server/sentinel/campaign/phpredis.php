<?php
// phpredis by Sentinel, as writers.ts runs it. The library only asks a sentinel: its caller connects, also after an error.

function connectToMaster(array $sentinels, string $password): Redis {
    foreach ($sentinels as [$host, $port]) {
        try {
            $sentinel = new RedisSentinel($host, $port, 1.0, null, 0, 1.0, $password);
            $master = $sentinel->getMasterAddrByName('mymaster');
            if (!$master) continue;
            $client = new Redis();
            $client->connect($master[0], (int) $master[1], 1.0);
            $client->select(3);
            return $client;
        } catch (RedisException) {
            continue;
        }
    }
    throw new RedisException('no sentinel names a master that answers');
}

[, $prefix, $password] = $argv;
$sentinels = array_map(fn ($port) => ['127.0.0.1', (int) $port], array_slice($argv, 3));

echo 'version ', phpversion('redis'), "\n";
for ($number = 0; ; $number++) {
    try {
        $client ??= connectToMaster($sentinels, $password);
        if ($client->incr("$prefix:$number") === false) throw new RedisException($client->getLastError() ?? 'no reply');
        echo "answered $number\n";
    } catch (RedisException $error) {
        $client = null;
        echo "failed $number {$error->getMessage()}\n";
        usleep(100_000);
    }
    usleep(10_000);
}
