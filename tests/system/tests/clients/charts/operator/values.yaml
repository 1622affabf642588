# The pods run as processes. These are their programs on the host.
kubectl: kubectl
openssl: openssl
python: python3
defaultSize: 3
