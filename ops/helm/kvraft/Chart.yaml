apiVersion: v2
name: kvraft
description: A replicated key-value store on Raft, with etcd's API
type: application
version: 0.2.0
appVersion: 0.2.0
# The first version in which a pod can sleep before it stops, without a shell.
kubeVersion: ">=1.30.0-0"
