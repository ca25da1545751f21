#!/bin/sh
# Go's option -toolexec starts this script in place of each tool. It adds hooks to the packages that
# go.sh has marked. Go's own -overlay refuses the files of modules and of downloaded toolchains.
set -eu
case " $* " in
*" -I=/kvraft-"*) ;;
*) exec "$@" ;;
esac

here=${0%/*}
case " $* " in
*" -p testing "*)
    hook=first_failure.go
    edit='s/^func (c \*common) Fail() {/& if c.name != "" { kvraftFail() };/
        s/^func (c \*common) log(s string) {/& kvraftLog(s);/'
    ;;
*" -p github.com/onsi/ginkgo/"*)
    hook=first_failure.go
    edit='s/^func (f \*Failer) Fail(message string, .*{/& kvraftLog(message); kvraftFail();/
        s/^func (f \*Failer) Panic(.*, forwardedPanic .*{/& kvraftLog(forwardedPanic); kvraftFail();/'
    ;;
*)
    hook=redirect.go
    edit='s/^func newClient(cfg \*Config) (\*Client, error) {/& cfg = kvraftRedirect(cfg);/
        s/^func (c \*Client) SetEndpoints(eps \.\.\.string) {/& eps = kvraftEndpoints(eps);/'
    ;;
esac

place=$(mktemp -d "$here/hooked-XXXXXX")
package=
for word; do
    shift
    case $word in
    *.go)
        copy=$place/${word##*/}
        case $word in /*) path=$word ;; *) path=$PWD/$word ;; esac
        if sed "$edit" "$word" | grep -q 'kvraft[A-Z]'; then
            { echo "//line $path:1" && sed "$edit" "$word"; } >"$copy"
            package=$(sed -n 's/^package \([a-z0-9]*\).*/\1/p' "$word")
            word=$copy
        fi
        ;;
    esac
    set -- "$@" "$word"
done

# kvctl looks for each hook in the finished program, and does without one that does not fit.
[ -n "$package" ] || exec "$@"
sed "s/^package hook/package $package/" "$here/$hook" >"$place/kvraft.go"
exec "$@" "$place/kvraft.go"
