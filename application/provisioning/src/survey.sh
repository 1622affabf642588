# Describes this machine as NAME=VALUE lines, followed by its settings file. It changes nothing.
echo "system=$(uname -s)"
echo "architecture=$(uname -m)"
echo "hostname=$(uname -n)"
echo "now=$(date +%s)"
for program in ip ss gzip bash restic curl apt-get dnf; do
    if command -v $program >/dev/null; then echo "program=$program"; fi
done
if steer=$(command -v steer); then
    echo "version=$(steer --version 2>/dev/null | cut -d ' ' -f 2)"
    if dpkg --search "$steer" >/dev/null 2>&1; then echo state=packaged; fi
fi

data=/var/lib/steersman
membership=/var/lib/steersman-agent/membership.json
unit=steersman
if [ -e $data/ca.crt ] && [ ! -e $data/restore-cluster.unfinished ]; then
    echo role=server
    echo "authority=$(tr -d '\n' <$data/ca.crt)"
    if [ -e $data/restored-from ]; then echo state=restored; fi
elif [ -e $membership ]; then
    unit=steersman-agent
    echo role=node
    echo "authority=$(sed -n 's/.*"authority": *"\([^"]*\)".*/\1/p' $membership | sed 's/\\n//g')"
fi

if [ -d /run/systemd/system ]; then
    echo state=systemd
    if systemctl --quiet is-enabled $unit 2>/dev/null; then echo state=enabled; fi
    if systemctl --quiet is-active $unit; then
        echo state=active
        process=/proc/$(systemctl show --property=MainPID --value $unit)
        if grep -qa -e --leave-pods "$process/cmdline"; then echo state=leaves-pods; fi
        case $(readlink "$process/exe") in *'(deleted)') echo state=outdated ;; esac
        if [ -e /run/steersman-restart-pending ]; then echo state=outdated; fi
    fi
fi
if ufw status 2>/dev/null | grep -q '^Status: active'; then echo state=ufw; fi
ip -o address show scope global 2>/dev/null | grep -v -e temporary -e deprecated |
    sed -n 's|.* inet6\{0,1\} \([^/ ]*\).*|address=\1|p'
for port in 80 443 6443; do
    ss -Hltnp "sport = :$port" 2>/dev/null | sed -n "1s/.*((\"\([^\"]*\)\".*/listener=$port \1/p"
done
echo ---
cat /etc/steersman/steersman.toml 2>/dev/null || true
