#!/bin/sh
# Go's option -exec starts this script in place of a program. It keeps the program of a package's
# tests, and all that is needed to start it later.
set -eu
case $1 in
*.test) ;;
*) exec "$@" ;; # `go run` takes the same option.
esac

place=$(mktemp -d "${0%/*}/packages/XXXXXX")
ln "$1" "$place" 2>/dev/null || cp "$1" "$place"
ln -s "$(pwd -P)" "$place/directory"
printf '%s\0' "$@" >"$place/arguments"
PATH=$(printf %s "$PATH" | tr : '\n' | grep -vxF "${0%/*}/bin" | paste -sd :)
{ grep -zv ^PATH= "/proc/$$/environ" && printf 'PATH=%s\0' "$PATH"; } >"$place/environment"
runner=testing
if grep -qF onsi/ginkgo/v2.RunSpecs "$1"; then touch "$place/ginkgo" && runner=ginkgo/v2/internal; fi
if grep -qF "$runner.kvraftFail" "$1" && grep -qF "$runner.kvraftLog" "$1"; then touch "$place/hooked"; fi
if grep -qF KVRAFT_GO_REDIRECT "$1"; then touch "$place/redirected"; fi
GOFLAGS='' go list -e -find -f '{{.ImportPath}}' . >"$place/name" 2>/dev/null || true
