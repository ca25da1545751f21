# shellcheck shell=bash
# Divides the tests that `make test` omits or samples into seven shares, of which CI runs one.

# The targets that each share runs after its Rust tests.
share_targets=(
    [1]="hosts"
    [2]="recipes"
    [3]="controllers"
    [4]="upgrade"
    [5]="dashboards clients"
    [6]="etcd-3.6 odd-caller"
    [7]="porcupine storage-suite envtest"
)

# The hash of a Rust test's name selects one of these digits, so a new test moves no other. A share
# with slow targets has fewer digits, or none.
share_of_hash=1111222434345555

# current_share: SHARE, or a number that follows from the committed files. It is the same in a
# shallow clone, and after commits have been squashed.
current_share() {
    local tree
    if [ -n "${SHARE:-}" ]; then
        [[ $SHARE =~ ^[1-7]$ ]] || die "SHARE must be a number from 1 to 7, not \`$SHARE\`"
        echo "$SHARE"
        return
    fi
    tree=$(git rev-parse 'HEAD^{tree}') || die "only a clone has a share of its own: set SHARE"
    echo $((0x${tree:0:8} % 7 + 1))
}

# in_share NUMBER: keeps the names of that share's Rust tests.
in_share() {
    awk -v share="$1" -v digits="$share_of_hash" '{
        hash = 0
        for (at = 1; at <= length($0); at++) {
            letter = index("abcdefghijklmnopqrstuvwxyz0123456789_", substr($0, at, 1))
            hash = (hash * 41 + letter) % 1000003
        }
        if (substr(digits, hash % length(digits) + 1, 1) == share) print
    }'
}

failed=()
not_run=()

# excerpt LOG: prints the last lines, which name the failed tests, and the first panic.
excerpt() {
    {
        tail -n 6 "$1"
        grep --text --max-count=1 --after-context=6 'panicked at' "$1" || true
    } | cut -c 1-400 | sed 's/^/    /'
}

# attempt NAME COMMAND...: runs a step, and leaves its failure to `summarize`. The later steps print
# thousands of lines, so the summary repeats the cause.
attempt() {
    local name=$1 began=$SECONDS code=0 reason log
    shift
    reason=$(mktemp)
    log=$(mktemp)
    say "$name"
    # After Ctrl-C, the step still prints while it cleans up.
    REASON_FILE=$reason "$@" 2>&1 | tee --ignore-interrupts "$log" || code=$?
    say "$name: $((SECONDS - began)) s"
    if [ -s "$reason" ]; then
        not_run+=("$name: $(head -n 1 "$reason")")
    elif [ "$code" != 0 ]; then
        failed+=("$name"$'\n'"$(excerpt "$log")")
    fi
    rm "$reason" "$log"
}

attempt_targets() {
    local name
    for name; do attempt "make $name" make --no-print-directory "$name"; done
}

# attempt_share NUMBER
attempt_share() {
    local targets
    export SWEEPS=full
    read -ra targets <<<"${share_targets[$1]}"
    if [[ $share_of_hash = *"$1"* ]]; then
        attempt "Rust tests of share $1" bash ops/make/test/test-system.sh "$1"
    fi
    attempt_targets "${targets[@]}"
}

summarize() {
    [ ${#not_run[@]} = 0 ] || say "this machine cannot run:$(printf '\n  %s' "${not_run[@]}")"
    [ ${#failed[@]} = 0 ] || die "these have failed:$(printf '\n  %s' "${failed[@]}")"
}
