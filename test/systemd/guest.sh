#!/bin/bash
# Runs as root in the machine of .ci/systemd, which names the boot in CHECK_BOOT and reads the output. A failed check does not stop the later
# ones. /root has the package, that of the last release, and deploy/README.md.
set -uo pipefail

# How long to wait for a condition, in seconds.
patience=240
settings=/etc/rowlock/server.yaml
backups=/var/backups/rowlock
worker=rowlock-worker@mail
{ read -r previous && read -r package; } < <(printf '%s\n' /root/rowlock_*.deb | sort -V)

# check CLAIM COMMAND… runs a command, and reports the claim as failed, with the output and the journal, unless it succeeds.
check() {
  if "${@:2}" </dev/null >/run/check.log 2>&1; then
    echo "ok: $1"
    return
  fi
  echo "FAILED: $1"
  { tail -n 15 /run/check.log; journalctl --no-pager -o cat -n 10 -u rowlock -u $worker; } | sed 's/^/    /'
  return 1
}

# await COMMAND… repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + patience))
  until "$@"; do
    ((SECONDS < deadline)) || return 1
    sleep 2
  done
}

# manual HEADING runs the commands in a section of the manual.
manual() {
  local commands
  commands=$(awk -v heading="### $1" '/^```/ { code = /sh$/; next } code && section { print } !code && /^#/ { section = $0 == heading }' /root/README.md)
  [ -n "$commands" ] || { echo "the manual has no commands under '$1'"; return 1; }
  timeout $((2 * patience)) env -C "$(mktemp -d)" bash -euo pipefail -c "$commands"
}

not() { ! "$@"; }
prints() { local got; got=$("${@:2}"); [ "$got" = "$1" ] || { echo "${*:2}: got '$got', want '$1'"; return 1; }; }
property() { systemctl show --value --property "$2" "$1"; }
logged() { journalctl --boot -o cat -u "$1" | grep -F -e "$2"; }
ready() { curl --silent --fail --max-time 60 --cacert /etc/rowlock/credentials/ca.crt https://localhost:7302/readyz; }
restart() { systemctl restart rowlock && await ready; }
enqueue() { rowlock enqueue mail --raw --payload "$@"; }
field() { rowlock "${@:2}" -o json | sed -En "s/^ {2,4}\"$1\": \"?([^\",]*).*/\1/p"; } # jq starts slowly under emulation
outcome() { field state task wait --wait-timeout ${patience}s "$1"; }
runs() { grep -cx "$1" /var/lib/rowlock-worker/mail/runs; }
completes() { timeout $patience rowlock enqueue mail --raw --payload "$1" --wait; }

install_package() {
  check "$(basename "$1") installs" dpkg --install "$1"
  check 'the installation starts no server' prints inactive property rowlock ActiveState
  unset ROWLOCK_CONFIG # The manual sets it.
  check 'the manual starts a server' manual 'Start the server'
  export ROWLOCK_CONFIG=$settings
  check 'the manual starts a worker' manual 'Start a worker'
  check 'the worker runs a task' completes hello
}

check_access() {
  local request=(curl --silent --output /dev/null --write-out '%{http_code}' --cacert /etc/rowlock/ca.crt)
  check 'a request without a token is refused' prints 401 "${request[@]}" https://localhost:7302/v1/queues
  check "a worker cannot read the server's token" not runuser -u rowlock-worker cat /etc/rowlock/credentials/token
}

# The server has run on loopback. The operator opens a port, but the credentials are missing.
check_open_port() {
  mv /etc/rowlock/credentials /etc/rowlock/moved
  echo 'http-addr: :7302' >>$settings
  systemctl restart rowlock
  check 'an open port requires credentials' await logged rowlock 'neither a bootstrap token'
  mv /etc/rowlock/moved /etc/rowlock/credentials
  check 'with them, the server starts on that port' restart
  sed -i '/^http-addr:/d' $settings
  check 'the server starts on loopback again' restart
}

check_reload() {
  local pid
  pid=$(property rowlock MainPID)
  rowlock cert issue --ca "$(dirname /tmp/*/ca/ca.pem)" --member --name renewed --host n1.example.com >/dev/null
  cp renewed.key /etc/rowlock/credentials/tls.key && cp renewed.pem /etc/rowlock/credentials/tls.crt
  check 'the system is minimal: it has no program kill' not type -P kill
  check 'systemctl reload succeeds' systemctl reload rowlock
  check 'the server loads a renewed certificate' await logged rowlock 'certificates reloaded'
  check 'the reload keeps the process' prints "$pid" property rowlock MainPID
}

check_read_only_destination() {
  echo 'backup-to: /srv/backups' >>$settings
  systemctl restart rowlock
  await logged rowlock 'read-only file system' >/dev/null
  check 'the error for a destination outside the sandbox names ReadWritePaths' logged rowlock ReadWritePaths
  sed -i '/^backup-to:/d' $settings
  check 'the server starts without that destination' restart
}

# Root saves the first backup, so it creates the subdirectories, and the server has to prune that backup.
check_backups() {
  local first
  check "the package creates $backups for the server" prints 'rowlock 700' stat -c '%U %a' $backups || install -d -o rowlock $backups
  check 'root saves a backup' rowlock backup save --to $backups
  first=$(find $backups -name '*.rowlock')
  printf 'backup-%s\n' 'every: 1m' 'keep-last: 1' 'keep-daily: 0' 'keep-weekly: 0' >>$settings
  check 'the manual schedules backups' manual 'Schedule backups'
  await ready >/dev/null
  check 'the worker reconnects' completes again
  check "the server saves a backup, and prunes root's" await test -n "$first" -a ! -e "$first"
  sed -i '/^backup-every:/d' $settings
  check 'the manual gives the server bucket keys' manual 'Give the server bucket keys'
  await ready >/dev/null
  check 'the server has the bucket keys' grep -qz ^AWS_SECRET_ACCESS_KEY=. "/proc/$(property rowlock MainPID)/environ"
  check "the server's backup restores" rowlock backup verify --from $backups
}

check_audit_file() {
  local file=/var/log/rowlock/audit.log
  audited() { rowlock queue pause "$1" && await grep -q "$1" $file; }
  rotate() { logrotate --force /etc/logrotate.d/rowlock && mv $file-*.gz "/root/audit-$1.gz"; }
  chained() { zcat -f /root/audit-?.gz $file >/root/audit.log && rowlock audit verify /root/audit.log; }
  check 'the manual sets up an audit file' manual 'Keep an audit file'
  await ready >/dev/null
  check 'the audit file gets a record' audited before-rotation
  check 'logrotate compresses the audit file' rotate 1
  check 'the new audit file gets the next record' audited after-rotation
  check 'logrotate compresses it again' rotate 2
  check 'the server restarts with an empty audit file' restart
  check 'the audit file gets a record after the restart' audited after-restart
  check 'the audit files have each record once' chained
}

check_memory() {
  local invocation waiting exhausting
  echo 'grace-period: 90s' >>/etc/rowlock/worker-mail.yaml
  systemctl set-property $worker MemoryMax=150M && systemctl restart $worker
  invocation=$(property $worker InvocationID)
  waiting=$(enqueue wait)
  await prints 1 runs wait >/dev/null
  exhausting=$(enqueue exhaust --max-attempts 1)
  check "the kernel kills a task's program for lack of memory" await logged $worker 'OOM killer'
  check 'the worker outlives that program' prints "active $invocation" echo "$(property $worker ActiveState) $(property $worker InvocationID)"
  check 'that task fails' prints dead_letter outcome "$exhausting"
  touch /run/release
  check 'the task beside it completes' prints completed outcome "$waiting"
  check 'the task beside it ran once' prints 1 runs wait
}

check_host_name() {
  hostname renamed
  check 'the server starts after a change of host name' restart
  check 'the server has kept its name' prints n1 field id cluster members
}

check_removal() {
  check 'the package is removed' dpkg --remove rowlock
  check 'the removal stops the services' not systemctl is-active rowlock $worker
  check 'the removal disables the services' prints '' find /etc/systemd/system -type l -name 'rowlock*'
  check 'the removal keeps data and settings' ls /var/lib/rowlock/state.db $settings /etc/rowlock/credentials/token
  check 'the package is purged' dpkg --purge rowlock
  check 'the purge deletes data and settings' prints '' find /etc /var/lib -maxdepth 1 -name 'rowlock*'
  check 'the purge keeps the backups' test -n "$(find $backups -name '*.rowlock')"
}

check_upgrade() {
  local pid level pending
  install_package "$previous"
  pending=$(rowlock enqueue unserved) pid=$(property rowlock MainPID) level=$(field feature_level cluster status)
  check 'root saves a backup before the upgrade' rowlock backup save --to $backups
  check 'the package is upgraded' dpkg --install "$package"
  check 'the upgrade restarts nothing' prints "$pid" property rowlock MainPID
  echo "ROWLOCK_MAX_FEATURE_LEVEL=$level" >/etc/rowlock/server.env
  check 'the manual schedules backups after the upgrade' manual 'Schedule backups'
  check 'the server starts after the upgrade' await ready
  check 'the server has the new version' prints "$(dpkg-deb --field "$package" Version)" field version cluster members
  check 'the server has kept its task' prints pending field state task get "$pending"
  check 'the old worker runs a task' completes upgraded
  check 'server.env holds the feature level' prints "${level:-a level}" field feature_level cluster status
  check 'the server owns the backups' prints '' find $backups ! -user rowlock
}

boot_first() {
  install_package "$package"
  check_access
  check_open_port
  check_reload
  check_read_only_destination
  check_backups
  check_audit_file
  check_memory
  enqueue "outlast $(property rowlock MainPID)" >/root/outlasting
  check 'a task is running at the reboot' await prints 1 runs outlast
  echo 'end of the checks'
  trap 'touch /run/shutdown; exit' TERM HUP
  systemctl reboot 2>/dev/null # It complains that logind is masked.
  sleep infinity &
  wait
}

boot_after_reboot() {
  local id
  check 'the server starts at boot' await ready
  check 'the task that finished during the shutdown is completed' prints completed outcome "$(cat /root/outlasting)"
  check 'the task that finished during the shutdown ran once' prints 1 runs outlast
  check 'the worker starts at boot' completes rebooted
  echo 'end of the checks'
  while id=$(rowlock enqueue unserved); do echo "acknowledged $id"; done # until the machine is killed
  echo 'FAILED: the server accepts tasks until the power loss'
  systemctl reboot --force
}

boot_after_power_loss() {
  lost() { comm -23 <(tr , '\n' <<<"${CHECK_ACKNOWLEDGED:-none}" | sort) <(field id task list --queue unserved | sort); }
  check 'the server starts after a power loss' await ready
  check 'no acknowledged task is lost' prints '' lost
  check 'the worker runs a task after a power loss' completes recovered
  check_host_name
  check_removal
  rm -r $backups /etc/systemd/system/rowlock.service.d
  check_upgrade
  echo 'end of the checks'
  systemctl reboot --force
}

if [ "$CHECK_BOOT" = shell ]; then
  while :; do bash --login; done
fi
export ROWLOCK_CONFIG=$settings
ln -sf /usr/local/lib/check/send /usr/local/bin/send
"boot_$CHECK_BOOT"
