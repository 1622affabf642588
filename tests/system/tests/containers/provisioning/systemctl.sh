#!/bin/sh
# The part of systemctl that `steer environment` uses. `cargo xtask suite guides` runs the real one.
for word; do
    case $word in
    -*) ;;
    *) if [ -z "$verb" ]; then verb=$word; else unit=$word; fi ;;
    esac
done
pid=$(cat "/run/$unit.pid" 2>/dev/null)
is_active() { [ -n "$pid" ] && [ -e "/proc/$pid/exe" ]; }
case $verb in
daemon-reload) ;;
enable) touch "/etc/$unit.enabled" ;;
is-enabled) test -e "/etc/$unit.enabled" ;;
is-active) is_active ;;
show) echo "$pid" ;;
restart)
    if is_active; then kill "$pid"; fi
    while is_active; do sleep 0.02; done
    command=$(sed -n 's/^ExecStart=//p' "/usr/local/lib/systemd/system/$unit.service")
    : >"/var/log/$unit"
    env -i PATH="$PATH" @ENVIRONMENT@ setsid $command </dev/null >>"/var/log/$unit" 2>&1 &
    pid=$!
    echo $pid >"/run/$unit.pid"
    until grep -q -e '^ready: ' -e 'joined as' "/var/log/$unit"; do
        is_active || { cat "/var/log/$unit" >&2; exit 1; }
        sleep 0.05
    done
    ;;
*) echo "the stand-in does not support $verb" >&2; exit 1 ;;
esac
