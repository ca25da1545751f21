"""A host that boots this machine's systemd, in a copy of its files that is kept in memory."""

import contextlib
import os
import shutil
import tempfile
from pathlib import Path

from network import Process, run, wait_until

# The kernel's settings are read-only, and the capabilities that reach the real machine are dropped.
BOOT = """
cd "$0"
mount -t proc proc proc
mount -o bind,ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
mount -t tmpfs shm dev/shm
ln -s pts/ptmx dev/ptmx
mount --bind /etc/hosts etc/hosts
mount --bind /etc/nsswitch.conf etc/nsswitch.conf
pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
exec setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-sys_boot \
    env -i container=test /lib/systemd/systemd --unit multi-user.target
"""


class Machine:
    """Runs no units but the journal and those that a test adds."""

    def __init__(self, name, log):
        self.name, self.log, self.cleanup = name, log, contextlib.ExitStack()
        place = Path(tempfile.mkdtemp(dir="/run"))
        self.root, upper, work, groups = (place / it for it in ["root", "upper", "work", "groups"])
        for directory in self.root, upper, work, groups:
            directory.mkdir()
        layers = f"lowerdir=/,upperdir={upper},workdir={work}"
        run("mount", "-t", "overlay", "-o", layers, "overlay", self.root)
        run("mount", "-t", "cgroup2", "cgroup2", groups)
        self.cleanup.callback(run, "umount", "--lazy", self.root, groups)
        self.group = Path(tempfile.mkdtemp(prefix="kvraft-test-", dir=groups))
        self.cleanup.callback(run, "find", self.group, "-type", "d", "-delete")
        units = "etc/systemd/system", "lib/systemd/system-generators"
        wants = self.root.glob("lib/systemd/system/*.wants")
        for directory in [self.root / it for it in units] + list(wants):
            shutil.rmtree(directory, ignore_errors=True)
        journal = self.root / "etc/systemd/system/sysinit.target.wants/systemd-journald.service"
        journal.parent.mkdir(parents=True)
        journal.symlink_to("/lib/systemd/system/systemd-journald.service")
        (self.root / "etc/hostname").write_text(name)
        (self.root / "etc/fstab").write_text("")

    def boot(self):
        self.group.chmod(0o755)
        run("find", self.group, "-mindepth", "1", "-type", "d", "-delete")
        join = "sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', self.group
        unshare = "unshare --mount --pid --ipc --cgroup --fork --kill-child sh -ec".split()
        self.process = Process(self.name, [*join, *unshare, BOOT, self.root], self.log)
        pid = self.process.child.pid

        def find_systemd():
            # The commands that prepare the host are children too, for a moment.
            children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            runs = lambda child: os.path.exists(f"/proc/{child}/root/run/systemd/private")
            return next(filter(runs, children), None)

        self.pid = wait_until("systemd runs", find_systemd)

    def cut_power(self):
        self.process.kill()
        events = self.group / "cgroup.events"
        wait_until("all processes have ended", lambda: "populated 0" in events.read_text())

    def close(self):
        with self.cleanup:
            self.cut_power()

    def shell(self, script):
        """Runs `script` as root in its home, and returns the output."""
        enter = "nsenter", "--target", self.pid, "--all", "--root", "--wd"
        on_failure = "[ $? = 0 ] || journalctl --lines 30 >&2"
        return run(*enter, "sh", "-ec", f"trap '{on_failure}' EXIT; cd /root; {script}").stdout
