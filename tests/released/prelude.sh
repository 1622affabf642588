# The functions of the scripts in the folders of the releases. A script ends at the first command that fails.
set -eux

# exits CODE COMMAND...: the command has this exit code.
exits() {
  expected=$1
  shift
  actual=0
  "$@" || actual=$?
  test "$actual" = "$expected"
}

# soon LINE: the line succeeds within 90 seconds. It stands for a reader who waits, and types the line again.
soon() {
  deadline=$(($(date +%s) + 90))
  until eval "$1"; do
    test "$(date +%s)" -lt "$deadline"
    sleep 0.5
  done
}
