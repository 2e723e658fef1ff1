# Prints three parts: the processes of MooseFS and of failover software, the paths of configuration
# files, and the host names of the master with their addresses. Expects the function `bounded`.
for p in /proc/[0-9]*; do
  read -r n 2>/dev/null <"$p/comm" || continue
  [ "$n" != mount.moosefs ] || n=mfsmount
  case $n in mfsmaster | mfsmetalogger | mfschunkserver | mfsmount | mfscgiserv | keepalived | ucarp | pacemakerd | heartbeat | sbd) ;; *) continue ;; esac
  u=$(sed -nE 's,^(0:|[0-9]+:name=systemd):.*/([^/]*\.service)$,\2,p' "$p/cgroup" 2>/dev/null | head -n 1)
  [ "$u" != mfs-warm.service ] || continue
  echo "@${p#/proc/}|$n|$u|$(readlink "$p/cwd")"
  a=$(tr '\0\n' '\n ' 2>/dev/null <"$p/cmdline")
  printf '%s\n' "$a" | sed 's/^/ /'
  # shellcheck disable=SC3013 # dash and bash have it
  case $n in mfsmaster | mfsmetalogger | mfschunkserver | mfsmount)
    if e=$(readlink "$p/exe") && [ "$p/root" -ef / ]; then
      e=${e% (deleted)}
      echo "program $e"
      ! cmp -s "$p/exe" "${e%/*}/before-mfsctl/${e##*/}" || echo 'replaced yes'
      d=$(LC_ALL=C grep -aom 1 "please move $n.cfg from /[^ ]*/ to " "$p/exe" | sed -n '1s,.* from /*\(.*\)/ to ,/\1,p')
      [ "${d:-/etc}" = /etc ] || { echo "etc $d" && of_builds="${of_builds-} $d/mfs/*.cfg $d/mfs*.cfg"; }
    fi ;;
  esac
  case $n:$a in
  'mfsmount:mfsmount (mounted on: '*)
    m=${a#*: }
    { LC_ALL=C grep -aqs moosefs_mount_version "$p/exe" &&
      bounded 3 sed -E -e '/\(not defined\)$/d' -e 's/^(mfspassword|mfsmd5pass): .*/mfsmd5pass: /' -e 's/^/param /' "${m%)}/.params"; } ||
      if bounded 3 test -d "${m%)}/sustained" && bounded 3 test ! -e "${m%)}/.params"; then
        echo 'param mfsmeta: TRUE'
        bounded 3 test -d "${m%)}/trash/000" || echo 'param mfsflattrash: TRUE'
      fi
    continue ;;
  mfsmaster:*) ss -tn state established 2>/dev/null | sed -e 1d -e 's/^/connection /' ;;
  mfsmetalogger:* | mfschunkserver:*) ;;
  *) continue ;;
  esac
  i=$(awk '$1 == "Uid:" { print $3 }' "$p/status" 2>/dev/null)
  [ -z "$i" ] || echo "user $( (getent passwd "$i" || echo "$i") | cut -d : -f 1)"
  i=$(awk '$1 == "Gid:" { print $3 }' "$p/status" 2>/dev/null)
  [ -z "$i" ] || echo "group $( (getent group "$i" || echo "$i") | cut -d : -f 1)"
  [ -z "$u" ] || ! systemctl show -p ExecStart "$u" 2>/dev/null | grep -q "$n" || echo "launcher $u"
done
echo ---
for f in /etc/mfs/*.cfg /etc/mfs*.cfg ${of_builds-} \
  $(sed -nE 's/^[[:space:]]*[A-Z_]+_FILENAME[[:space:]]*=[[:space:]]*([^#[:space:]]+).*/\1/p' /etc/mfs/*.cfg 2>/dev/null) \
  $(sed 's/^[[:space:]]*#.*//' /etc/fstab /etc/rc.local /etc/mfs/mfsmount.cfg 2>/dev/null | grep -oE 'mfs(cfg|pass)file=/[^,"'\'';[:space:]]+' | cut -d = -f 2-) \
  /etc/drbd.conf /etc/drbd.d/* /etc/keepalived/* /etc/keepalived/*/* /etc/sysconfig/keepalived /etc/default/keepalived \
  /etc/ha.d/ha.cf /etc/ha.d/haresources /etc/mfs-ha.conf /etc/fstab /etc/hosts /etc/exports /etc/network/interfaces /etc/network/interfaces.d/* \
  /etc/rc.local /etc/rc.d/rc.local /etc/crontab /etc/cron.*/* /var/spool/cron/* /var/spool/cron/crontabs/* \
  /etc/apt/sources.list /etc/apt/sources.list.d/* /etc/yum.repos.d/*; do
  [ ! -f "$f" ] || echo "$f"
done
bounded 5 sh -c 'for f do
  [ ! -f "$f" ] || case $f:$(head -c 2 "$f") in *.sh:* | *:\#!) echo "$f" ;; esac
done' sh $(grep -ahv '^[[:space:]]*[#!]' \
  /etc/keepalived/*.conf /etc/keepalived/*/*.conf /etc/rc.local /etc/rc.d/rc.local /etc/crontab /etc/cron.*/* /var/spool/cron/* /var/spool/cron/crontabs/* \
  /etc/systemd/system/*.service 2>/dev/null | grep -aoE '/[A-Za-z0-9_./+-]+' | grep -vE '^/(usr/)?(s?bin|lib|lib64|libexec|share)/' | sort -u)
echo ---
# shellcheck disable=SC2086 # patterns
for n in mfsmaster $(sed -n 's/^[[:space:]]*MASTER_HOST[[:space:]]*=[[:space:]]*\([^#[:space:]]*\).*/\1/p' /etc/mfs/*.cfg ${of_builds-} /etc/mfs/*/*.cfg /etc/mfs-*/mfschunkserver.cfg 2>/dev/null) \
  $(sed -nE -e 's/^[^#]*mfsmaster=([^,[:space:]]+).*/\1/p' -e 's/^[^#]*mfsmount.*[[:space:]]-H[[:space:]]*([^[:space:]]+).*/\1/p' \
    -e 's/^([^#:[:space:]]+):.*[[:space:]]moosefs[[:space:]].*/\1/p' -e 's/^(mfs(meta|mount)?(#|\\043))?([^:[:space:]]+):[0-9/][^ ]* [^ ]+ fuse.*/\4/p' \
    /etc/fstab /etc/rc.local /etc/mfs/mfsmount.cfg /proc/mounts 2>/dev/null | sort -u); do
  a=$(getent ahostsv4 "$n" 2>/dev/null | { read -r a _ && echo "$a"; }) && echo "$n $a"
done
:
