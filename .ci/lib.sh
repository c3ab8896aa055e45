# shellcheck shell=bash
# Tool installation and reporting for .ci/run.

kube="${KUBE_DIR:-../shared/kube}"
kube_state="${KUBE_STATE:-/var/lib/devkube}"
cache="${XDG_CACHE_HOME:-$HOME/.cache}/dht-ci"
reports="$PWD/coverage/ci"

# Only the cluster steps export these, because a local node rejects unknown DHT_* variables.
cluster_variables=(DHT_TEST_{IMAGE,OLD_IMAGE,CONTAINER_KILL} DHT_TEST_NODE_{CUT,HEAL,KILL,START})
export -n "${cluster_variables[@]}"

has() { command -v "$1" >/dev/null; }

is_long_run() { [ "${LONG_RUN:-}" = 1 ]; }

uses_cluster_tooling() { [ -z "${TEST_KUBE_CONTEXT:-}" ] && [ -x "$kube/up" ]; }

die() {
  echo "error: $*" >&2
  exit 1
}

# exit_as_not_run REASON. Ends the current step, which neither passes nor fails.
exit_as_not_run() {
  echo "$1" >"$reports/$step.not-run"
  exit 0
}

# apt_install PROGRAM PACKAGE. Does not start the package's service.
apt_install() {
  has "$1" && return
  if [ "$(id -u)" = 0 ] && has apt-get; then
    [ -e "$reports/apt-updated" ] || { apt-get update -qq && touch "$reports/apt-updated"; } || true
    RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive timeout 600 \
      apt-get install -y -qq --no-install-recommends "$2" >/dev/null || true
  fi
  has "$1" || die "$1 is missing; install the package $2"
}

# conda_install ENVIRONMENT PROGRAM:PACKAGE... Puts only these programs on the PATH, not the environment's Python.
# Without micromamba they must be on the PATH already.
conda_install() {
  local prefix="$cache/$1" entry
  shift
  if has micromamba; then
    if [ "$(cat "$prefix/.installed" 2>/dev/null)" != "$*" ]; then
      rm -rf "$prefix"
      timeout 600 micromamba create -y -q -p "$prefix" -c conda-forge "${@#*:}"
      mkdir "$prefix/programs"
      for entry; do ln -s "$prefix/bin/${entry%%:*}" "$prefix/programs/"; done
      echo "$*" >"$prefix/.installed"
    fi
    PATH="$prefix/programs:$PATH"
  fi
  for entry; do has "${entry%%:*}" || die "${entry%%:*} is missing; install ${entry#*:} from conda-forge"; done
}

install_kubernetes_clients() {
  conda_install kubernetes helm:kubernetes-helm kubectl:kubernetes-client
}

install_k6() {
  has k6 || conda_install k6 k6:k6
}

# Makes the tooling's scripts compile without inlining and debug information, and with fewer garbage collections and
# threads in the compiler. That takes a third of the CPU time, and the cluster is still fast enough.
use_quick_go_builds() {
  # shellcheck disable=SC2329
  go() { GOGC=400 GOFLAGS="${GOFLAGS:-} '-gcflags=all=-l -dwarf=false -c=1'" command go "$@"; }
  export -f go
}

# start_preparations STEP... Runs each prepare_STEP with the CPU time that the steps leave unused. A preparation may
# fail: its step does whatever is left, and reports the error.
start_preparations() {
  has chrt || return 0
  local name
  for name; do
    [[ $(type -t "prepare_$name") = function && " ${disabled[*]} " != *" $name "* ]] || continue
    (
      set -e
      chrt --idle --pid 0 "$BASHPID"
      "prepare_$name"
    ) </dev/null >"$reports/prepare-$name.log" 2>&1 &
    preparations[$name]=$!
  done
}

# wait_for_preparations STEP...
wait_for_preparations() {
  local name
  for name; do
    [ -z "${preparations[$name]:-}" ] || wait "${preparations[$name]}" || true
    preparations[$name]=
  done
}

# Starts the tooling's cluster unless it is running.
start_cluster() {
  (use_quick_go_builds && "$kube/up")
  # The tooling builds its own base image, which has a different digest.
  timeout 1200 "$kube/image" "$PWD" dht:ci --build-arg NODE_DIGEST=
}

load_image_into_kind() {
  [[ $TEST_KUBE_CONTEXT == kind-* ]] || die "set DHT_TEST_IMAGE to an image that $TEST_KUBE_CONTEXT can run"
  { has docker && has kind; } || die "docker or kind is missing; install them, or set DHT_TEST_IMAGE"
  docker build --tag dht:ci .
  kind load docker-image dht:ci --name "${TEST_KUBE_CONTEXT#kind-}"
}

# run_once FUNCTION. Does nothing if the function has already succeeded in this run.
run_once() {
  [ ! -e "$reports/$1.done" ] || return 0
  "$1"
  touch "$reports/$1.done"
}

# Provides the current step with a cluster and an image, or ends it.
select_cluster() {
  if [ -z "${TEST_KUBE_CONTEXT:-}" ] && ! uses_cluster_tooling; then
    local advice="no cluster; run .ci/create-kind-cluster and set TEST_KUBE_CONTEXT (see test/README.md)"
    [ "${CI:-}" != true ] || die "$advice"
    exit_as_not_run "$advice"
  fi
  install_kubernetes_clients
  export "${cluster_variables[@]}"
  if uses_cluster_tooling; then
    run_once start_cluster
    export KUBECONFIG="$kube_state/kubeconfig" DHT_TEST_IMAGE=docker.io/library/dht:ci
    # The tooling's own kubeconfig has only one context.
    TEST_KUBE_CONTEXT=$(kubectl config get-contexts --output name)
    export TEST_KUBE_CONTEXT
    export DHT_TEST_NODE_CUT="$kube/node-cut" DHT_TEST_NODE_HEAL="$kube/node-heal"
    export DHT_TEST_CONTAINER_KILL="$kube/container-kill"
  elif [ -z "${DHT_TEST_IMAGE:-}" ]; then
    run_once load_image_into_kind
    export DHT_TEST_IMAGE=docker.io/library/dht:ci
  fi
}

install_python_requests() {
  python3 -c 'import requests' 2>/dev/null && return
  python3 -m pip install --quiet --upgrade --target "$cache/python" requests
  export PYTHONPATH="$cache/python"
}

# run_with_limit SECONDS COMMAND... The limit applies only to the short form.
run_with_limit() {
  if is_long_run; then "${@:2}"; else timeout "$@"; fi
}

# run_suite SECONDS JEST_PROJECT [JEST_OPTION...]
run_suite() {
  run_with_limit "$1" npm run --silent test:suite -- "$2" --json --outputFile="$reports/$step.json" "${@:3}"
}

# count_results EXIT_CODE. Prints "PASSED FAILED NOT_RUN" for the current step; one without a Jest report counts as one
# test. Appends the tests that did not pass to not-passed.txt.
count_results() {
  node - "$reports/$step.json" "$1" "$reports/not-passed.txt" <<'JS'
const { appendFileSync, existsSync, readFileSync } = require('node:fs');
const [file, exitCode, notPassedFile] = process.argv.slice(2);
let [passed, failed, notRun] = [exitCode === '0' ? 1 : 0, 0, 0];
if (existsSync(file)) {
  const report = JSON.parse(readFileSync(file, 'utf8'));
  const tests = report.testResults.flatMap(({ assertionResults }) => assertionResults);
  [passed, failed] = [0, report.numRuntimeErrorTestSuites];
  for (const { status, fullName, failureMessages } of tests) {
    if (status === 'passed') {
      passed++;
    } else if (status === 'todo' && fullName.includes('(not run: needs DHT_TEST_NODE_')) {
      // See test/deploy/kube/host-test.ts.
      notRun++;
      appendFileSync(notPassedFile, `NOT RUN: ${fullName}\n`);
    } else {
      failed++;
      const reason = (failureMessages?.[0] ?? '').replace(/\s+/g, ' ').slice(0, 400);
      appendFileSync(notPassedFile, `${status === 'failed' ? 'FAILED' : 'SKIPPED'}: ${fullName}\n  ${reason}\n`);
    }
  }
}
if (failed === 0 && (exitCode !== '0' || passed === 0)) failed = 1;
console.log(`${passed} ${failed} ${notRun}`);
JS
}

# record_result EXIT_CODE. Adds the current step to `passed` and `failed`, and sets `step_failed` and `result`.
record_result() {
  local step_passed step_not_run
  if [ -e "$reports/$step.not-run" ]; then
    step_failed=0
    result="not run: $(cat "$reports/$step.not-run")"
    return
  fi
  read -r step_passed step_failed step_not_run < <(count_results "$1" || echo 0 1 0)
  passed=$((passed + step_passed))
  failed=$((failed + step_failed))
  result="$step_passed ok, $step_failed failing"
  [ "$step_not_run" = 0 ] || result+=", $step_not_run not run"
}

# Prints the ten test files of this run that took the longest.
list_slowest_files() {
  node - "$reports" <<'JS'
const { globSync, readFileSync } = require('node:fs');
const { relative } = require('node:path');
const files = globSync(`${process.argv[2]}/*.json`)
  .flatMap((report) => JSON.parse(readFileSync(report, 'utf8')).testResults)
  .map(({ name, startTime, endTime }) => ({ name, seconds: Math.round((endTime - startTime) / 1000) }))
  .sort((a, b) => b.seconds - a.seconds);
for (const { name, seconds } of files.slice(0, 10)) console.log(`${String(seconds).padStart(5)} s  ${relative('', name)}`);
JS
}

# run_steps [STEP...]
run_steps() {
  read -ra disabled <<<"${CI_SKIP:-}"
  for step in "$@" "${disabled[@]}"; do
    [[ " ${all_steps[*]} " == *" $step "* ]] || die "unknown step \"$step\"; the steps are: ${all_steps[*]}"
  done
  steps=("$@")
  [ $# -gt 0 ] || steps=("${all_steps[@]}")

  rm -rf "$reports"
  mkdir -p "$reports"
  if [ $# = 0 ] || [ ! -d node_modules ]; then npm ci || { echo "0 passed, 1 failed" && exit 1; }; fi

  passed=0
  failed=0
  summary=("$(printf '%-14s %5d s' setup "$SECONDS")")
  blocker=
  local -A preparations=()
  for step in "${steps[@]}"; do
    started=$SECONDS
    wait_for_preparations "$step"
    if [[ " ${disabled[*]} " == *" $step "* ]]; then
      result="disabled by CI_SKIP"
    elif [ -n "$blocker" ]; then
      result="not run, because $blocker failed"
    else
      echo "=== $step"
      # A subshell isolates each step's environment, because a node rejects unknown DHT_* variables.
      (
        set -e
        "step_${step//-/_}"
      )
      record_result $?
      if [ "$step" = test ]; then
        # The slower suites would only repeat the failure.
        if [ "$step_failed" = 0 ]; then start_preparations "${steps[@]}"; else blocker=$step; fi
      fi
    fi
    summary+=("$(printf '%-14s %5d s  %s' "$step" $((SECONDS - started)) "$result")")
    echo "=== ${summary[-1]}"
  done

  wait_for_preparations "${steps[@]}"

  echo "=== slowest files"
  list_slowest_files

  # Last, because CI services truncate long logs.
  [ ! -e "$reports/not-passed.txt" ] || cat "$reports/not-passed.txt"
  printf '%s\n' "" "${summary[@]}" "$(printf '%-14s %5d s' total "$SECONDS")"
  echo "$passed passed, $failed failed"
  [ "$failed" = 0 ] && [ "$passed" -gt 0 ]
}
