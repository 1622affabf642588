# Functions that try `nfs` volumes against the kernel's own server.

# Writes an entry of the server's caches, as rpc.mountd does on demand. This needs none of the packages of NFS.
tell_nfsd() { printf '%s\n' "$2" > "/proc/net/rpc/$1/channel"; }

# Serves /srv/nfs to 127.0.0.1 as the root of version 4, but not of 4.2, so that clients must negotiate.
serve_nfs() {
    local never=2147483647
    # fsid (0x2000) and no_subtree_check (0x400). Root is not squashed.
    local flags=$((0x2400))
    mkdir -p /srv/nfs/shared /var/lib/nfs/v4recovery
    modprobe nfsd
    mountpoint --quiet /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
    echo '-3 +4 -4.2' > /proc/fs/nfsd/versions
    echo 'tcp 2049' > /proc/fs/nfsd/portlist
    echo 2 > /proc/fs/nfsd/threads
    echo Y > /proc/fs/nfsd/v4_end_grace
    tell_nfsd auth.unix.ip "nfsd 127.0.0.1 $never clients"
    tell_nfsd nfsd.export "clients /srv/nfs $never $flags 65534 65534 0"
    tell_nfsd nfsd.fh "clients 1 \\x00000000 $never /srv/nfs"
}

nfs_mounts() { grep --count ' nfs4 ' /proc/self/mounts || true; }
has_no_nfs_mounts() { test "$(nfs_mounts)" = 0; }
has_event() { steer events | grep "$1" > /dev/null; }

try_nfs() {
    step pods wait for their NFS server
    becomes steer apply --filename=nfs.yaml
    becomes has_event 'cannot connect to the NFS server 127.0.0.1:2049'
    serve_nfs

    step pods share an export, directly and by a claim
    becomes has_condition pod/writer Ready True
    becomes has_condition pod/reader Ready True
    becomes steer exec writer -- sh -c 'echo hello > /data/file'
    test "$(cat /srv/nfs/shared/file)" = hello
    becomes steer exec reader -- sh -c 'read word < /data/file && test "$word" = hello'
    becomes steer exec reader -- sh -c '! (echo no > /data/file)'
    grep --quiet ' nfs4 rw,.*vers=4\.1' /proc/self/mounts
    grep --quiet ' nfs4 ro,.*noatime.*vers=4\.0' /proc/self/mounts
    becomes has_event 'cannot mount 127.0.0.1:/missing: No such file'

    step the files outlive their pods
    steer delete pods writer reader lost
    becomes has_no_nfs_mounts
    test "$(cat /srv/nfs/shared/file)" = hello
    echo 0 > /proc/fs/nfsd/threads
}
