#!/bin/sh
# Starts an unpacked Prometheus of Debian, which would look for its web pages below /usr.
usr=${0%/bin/*}/usr
exec "$usr/bin/prometheus" --web.local-assets "$usr/share/prometheus/web/" "$@"
