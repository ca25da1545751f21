#!/bin/sh
# Defines the resource `websites`, and waits until the API server serves it.
set -e
kubectl create --validate=false -f "$(dirname "$0")/websites.yaml"
until kubectl get websites 2>/dev/null; do sleep 0.1; done
