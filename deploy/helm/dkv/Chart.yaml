apiVersion: v2
name: dkv
description: A distributed, replicated, disk-backed key-value store that speaks the Redis protocol
type: application
version: 0.15.0
appVersion: "0.15.0"
kubeVersion: ">=1.30.0-0"
keywords: [redis, database, key-value]
