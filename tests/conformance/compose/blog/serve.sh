#!/bin/sh
# Serves its version, and counts visits. It fails unless the database runs and has its table.
set -e
PGPASSWORD=$(cat /run/secrets/password)
export PGPASSWORD
psql -c 'select from visits'
mkdir -p /www/cgi-bin
echo "$VERSION" > /www/version
cat > /www/cgi-bin/visit <<'END'
#!/bin/sh
echo
psql -qAt -c 'insert into visits values (now())' -c 'select count(*) from visits'
END
chmod +x /www/cgi-bin/visit
trap 'exit 0' TERM
httpd -f -p 8000 -h /www &
wait
