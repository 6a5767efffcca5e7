# Runs in a fresh Debian system. The caller defines install and remove for the package format under test.
install
lockctl hold demo --backend sqlite:locks.db -- printenv LOCKCTL_TOKEN

lockctl version | grep v1.2.3
lockctl-dev version | grep v1.2.3
zgrep -q 'fencing token' /usr/share/man/man1/lockctl-hold.1.gz
. /usr/share/bash-completion/completions/lockctl
complete -p lockctl
ls /usr/share/zsh/*/_lockctl /usr/share/fish/vendor_completions.d/lockctl.fish
test "$(stat -c %U:%a /etc/lockctl/lockctl.env)" = root:600

# systemd must accept the units without warnings, and lockctl must accept their command lines. Each command
# gets as far as connecting to the backend, which is unreachable (exit code 69). Only cron would keep retrying, so it
# checks its file instead.
test -z "$(systemd-analyze verify --man=no lockctl-console.service lockctl-cron@x.service lockctl-job@x.service lockctl-hold@x.service 2>&1)"
echo '@daily true' >/etc/lockctl/x.crontab
for unit in /usr/lib/systemd/system/lockctl-*; do
	code=0 want=69 options=
	case $unit in *cron*) want=0 options=--check ;; esac
	LOCKCTL_BACKEND=etcd://127.0.0.1:1 SCHEDULE=@daily COMMAND=true CONSOLE_OPTIONS='--listen 0.0.0.0:0 --allow-anonymous' OPTIONS=$options \
		unshare --net runuser -u lockctl -- sh -c "$(sed -n 's/%i/x/g; s/^ExecStart=//p' "$unit")" || code=$?
	test $code = $want
done

# An upgrade preserves the configuration.
echo LOCKCTL_PASSWORD=mine >>/etc/lockctl/lockctl.env
install
grep mine /etc/lockctl/lockctl.env

remove
test -z "$(find /usr -name '*lockctl*' ! -type d)"
