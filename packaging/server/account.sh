# shellcheck shell=sh
# The user and its directories outlive the package, so that no removal deletes or orphans data.
# Key commands keep their credentials in the home, so copies of the data must not include it.
data=/var/lib/kimberlite
home=/var/lib/kimberlite-home
getent group kimberlite >/dev/null || groupadd --system kimberlite
getent passwd kimberlite >/dev/null || useradd --system --gid kimberlite --no-create-home \
  --home-dir "$home" --shell /bin/false --comment Kimberlite kimberlite
for directory in "$data" "$home"; do
  [ -e "$directory" ] || install -d -m 700 -o kimberlite -g kimberlite "$directory"
done
# Earlier packages made the data directory the home.
if [ "$(getent passwd kimberlite | cut -d: -f6)" = "$data" ]; then
  for name in .aws .azure .boto .cache .config .gnupg .gsutil .kube .oci .ssh .vault-token; do
    [ -e "$data/$name" ] || continue
    mv -nT "$data/$name" "$home/$name" || :
    if [ -e "$data/$name" ]; then
      echo "kimberlite: $data/$name may contain credentials; move it to $home" >&2
    else
      echo "kimberlite: moved $data/$name to $home; restart the server before its next reload"
    fi
  done
  # This fails while the server runs, so the unit also sets HOME.
  usermod --home "$home" kimberlite 2>/dev/null ||
    echo "kimberlite: while the server is stopped, run: usermod --home $home kimberlite" >&2
fi
