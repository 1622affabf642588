# `cargo xtask vm`: a restart of the packaged service leaves its pods running, and a shutdown of the host stops them.
source functions.sh

step start the service
prepare_modules
sed 's,@PREFIX@,/usr,' /steersman.service > /etc/systemd/system/steersman.service
mkdir /etc/systemd/system/steersman.service.d /etc/systemd/system/check@shutdown.service.d
# Less than the hook takes, so that the service has to ask for more time.
printf '[Service]\nTimeoutStopSec=20\n' > /etc/systemd/system/steersman.service.d/timeout.conf
# The end of this script must not cut the power.
printf '[Service]\nExecStopPost=\n' > /etc/systemd/system/check@shutdown.service.d/power.conf
cp verdict.service /etc/systemd/system
systemctl start steersman
steer apply -f hooks.yaml
becomes has_condition pod/hooks Ready True
becomes grep --quiet started /var/log/hooks

step restart it
systemctl restart steersman
becomes has_condition pod/hooks Ready True
test "$(cat /var/log/hooks)" = started

step shut the host down
systemctl daemon-reload
systemctl start verdict
systemctl reboot --no-block
