# Turns new mount, PID and UTS namespaces into a bare machine, and runs sshd. $SHARED is a directory that all machines see.
set -e
hostname "$NAME"
mount -t tmpfs -o mode=755 none /var/lib
mount -t tmpfs -o mode=755 none /run
mount -t tmpfs -o mode=755 none /var/log
for directory in etc usr; do
    mkdir -p /var/lib/changes/$directory /var/lib/work/$directory
    layers=lowerdir=/$directory,upperdir=/var/lib/changes/$directory,workdir=/var/lib/work/$directory
    mount -t overlay -o $layers overlay /$directory
done
for root in $(echo "$STEERSMAN_SSH" | tr : ' '); do
    [ "$root" != / ] || continue
    [ ! -d "$root/usr" ] || cp -a "$root/usr/." /usr
    [ ! -d "$root/lib" ] || cp -a "$root/lib/." /usr/lib
    [ ! -d "$root/etc/pam.d" ] || cp -a "$root/etc/pam.d" /etc
done
rm -f /usr/bin/docker /usr/bin/podman /usr/bin/buildah /usr/sbin/ufw /usr/bin/systemctl
mount -t tmpfs -o mode=755 none /usr/local/bin
mkdir -p /run/sshd /run/systemd/system /etc/ssh
install "$STEERSMAN_RESTIC/restic" "$SHARED/systemctl" /usr/bin

echo "127.0.0.1 localhost $NAME" >/etc/hosts
echo nameserver 127.0.0.1 >/etc/resolv.conf
printf 'root:x:0:0::/var/lib:/bin/sh\nada:x:4242:4242::/:/bin/sh\nsshd:x:4243:65534::/:/bin/false\n' >/etc/passwd
printf 'root:*:1::::::\nada:*:1::::::\n' >/etc/shadow
printf 'Defaults secure_path=%s\nada ALL=(ALL) NOPASSWD: ALL\n' "$PATH" >/etc/sudoers
chmod 440 /etc/sudoers
[ -e "$SHARED/key" ] || ssh-keygen -qt ed25519 -N '' -f "$SHARED/key"
cp "$SHARED/key.pub" /etc/ssh/authorized_keys
printf 'IdentityFile %s\nStrictHostKeyChecking accept-new\nLogLevel ERROR\n' "$SHARED/key" >/etc/ssh/ssh_config
printf 'HostKey %s\nAuthorizedKeysFile /etc/ssh/authorized_keys\nStrictModes no\n' "$SHARED/key" >/etc/ssh/sshd_config
/usr/sbin/sshd -E /var/log/sshd
until ss -Hltn 'sport = :22' | grep -q .; do sleep 0.02; done

# This is process 1. It reaps orphans, and the machine ends when the test closes its input.
echo ready
exec 3<&0
cat <&3 &
wait $!
