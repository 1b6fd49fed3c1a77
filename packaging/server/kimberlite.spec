# The programs are built already, perhaps for another processor: rpmbuild must leave them as they are.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# What every version of rpm unpacks.
%global _binary_payload w{{ compression }}.gzdio

Name: {{ name }}
Version: {{ version }}
Release: 1
Summary: Database of immutable events
License: {{ license }}
URL: {{ homepage }}
Group: Applications/Databases
Packager: {{ authors }}
AutoReqProv: no
Requires: glibc >= {{ glibc }}
{% if libgcc %}Requires: libgcc_s.so.1()(64bit){% endif %}
Requires(pre): /usr/sbin/useradd, /usr/sbin/usermod, /usr/sbin/groupadd, coreutils
# Newer versions of rpm ask for the owners of files.
Provides: user(kimberlite), group(kimberlite)

%description
This package has the server, a systemd unit for it, and the command line for
events, SQL, imports and backups. Removing it never deletes the database.

%install
cp -a "%{tree}/." "%{buildroot}"

%pre
set -e
{% include "account.sh" %}
%post
# Nothing is started or restarted: a new server has no token, and a cluster restarts member by member.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
fi

%preun
# The argument counts the versions that remain: an upgrade leaves one.
if [ "$1" -eq 0 ] && command -v systemctl >/dev/null; then
  if [ -d /run/systemd/system ]; then
    systemctl stop kimberlite.service || exit
  fi
  systemctl --no-reload disable kimberlite.service || :
fi

%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
fi

%files
%defattr(-, root, root, -)
%dir /etc/kimberlite
%config(noreplace) %attr(640, root, kimberlite) /etc/kimberlite/kimberlite.toml
/usr/bin/*
/usr/lib/systemd/system/kimberlite.service
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/kimberlite
/usr/share/zsh/site-functions/*
%doc /usr/share/man/man1/*
%license /usr/share/licenses/{{ name }}
