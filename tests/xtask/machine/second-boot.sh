# The life of the installation of first-boot.sh after the power cut.
source functions.sh

step start after the power cut
becomes keeper
nothing_is_lost pulled after-writer after-eater last-{1..5}
acknowledge restarted
becomes pod

step remove
dpkg --remove steersman
has_ended 'sleep 98123'
has_ended 'httpd -f'
becomes has_ended /usr/bin/steer
is_missing /etc/systemd/system/multi-user.target.wants/steersman.service
test -f /etc/steersman/steersman.toml

step install again, with the objects of before
dpkg --install /second.deb
systemctl enable --now steersman
becomes pod
nothing_is_lost restarted

step purge
dpkg --purge steersman
has_ended 'sleep 98123'
is_missing /var/lib/steersman
is_missing /etc/steersman
echo "the installation is good"
