# The package in /first.deb runs /shop.yaml. It stays installed for the next boot.
source functions.sh

# The response of the shop's first tier includes that of the second one.
is_open() { curl --fail --silent --insecure --max-time 30 https://shop.localhost | grep shop-api; }

step "the package on $(uname --machine)"
prepare_modules
dpkg --install /first.deb
# On a busy host, the start can take longer than the unit allows.
becomes systemctl start steersman

step the shop
becomes steer apply --filename=/shop.yaml --wait
becomes is_open
steer get pods

systemctl stop steersman
steer down
sync
step the shop works
