"""redis-py by Sentinel, as writers.ts runs it."""
import itertools
import sys
import time

import redis
from redis.sentinel import Sentinel

prefix, password, *ports = sys.argv[1:]
sentinels = [("127.0.0.1", int(port)) for port in ports]

sentinel = Sentinel(sentinels, sentinel_kwargs={"password": password, "socket_timeout": 1})
client = sentinel.master_for("mymaster", db=3)

print("version", redis.__version__, flush=True)
for number in itertools.count():
    try:
        client.incr(f"{prefix}:{number}")
        print("answered", number, flush=True)
    except redis.RedisError as error:
        print("failed", number, error, flush=True)
        time.sleep(0.1)
    time.sleep(0.01)
