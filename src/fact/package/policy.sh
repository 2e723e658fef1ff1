# Prints policy|stale for a policy-rc.d that mfsctl left behind, and policy|foreign for any other.
# Expects $policy_marker, the second line of the one that mfsctl writes.
if [ -e /usr/sbin/policy-rc.d ]; then
  { read -r _; read -r line; } </usr/sbin/policy-rc.d
  [ "$line" = "$policy_marker" ] && echo 'policy|stale' || echo 'policy|foreign'
fi
:
