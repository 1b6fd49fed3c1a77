# shellcheck shell=sh
# The user and the database's folder outlive the package, so that no removal deletes or orphans data.
getent group kimberlite >/dev/null || groupadd --system kimberlite
getent passwd kimberlite >/dev/null || useradd --system --gid kimberlite --no-create-home \
  --home-dir /var/lib/kimberlite --shell /bin/false --comment Kimberlite kimberlite
[ -e /var/lib/kimberlite ] || install -d -m 700 -o kimberlite -g kimberlite /var/lib/kimberlite
