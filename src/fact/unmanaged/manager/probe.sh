# Prints two parts: the configuration of a running Pacemaker, and the resources that Heartbeat's
# scripts report as running beside mfsmaster. Expects the function `bounded`.
runs() { grep -qsx "$1" /proc/[0-9]*/comm; }
if runs pacemakerd; then
  ! said=$(bounded 15 cibadmin --query 2>/dev/null) || printf '%s\n' "$said"
fi
echo ---
if runs heartbeat && runs mfsmaster; then
  awk '{ sub(/#.*/, ""); goes_on = sub(/\\$/, ""); for (i = 1; i <= NF; i++) if (words++) print $i; if (!goes_on) words = 0 }' \
    /etc/ha.d/haresources 2>/dev/null | while read -r resource; do
    ! bounded 10 /usr/share/heartbeat/ResourceManager status "$resource" >/dev/null 2>&1 </dev/null || echo "$resource"
  done
fi
:
