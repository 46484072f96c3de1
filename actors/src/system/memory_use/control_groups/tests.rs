//! Tests control groups as services and containers see them, with folders in place of the kernel's.

use super::*;
use tempfile::TempDir;

const MIB: u64 = 1 << 20;

/// A folder with the files of a process and of its groups.
struct Machine(TempDir);

impl Machine {
    fn new(cgroup: &str, mountinfo: &str, files: &[(&str, &str)]) -> Self {
        let machine = Machine(tempfile::tempdir().unwrap());
        machine.write("cgroup", cgroup);
        machine.write("mountinfo", mountinfo);
        for (path, text) in files {
            machine.write(&format!("sys/fs/cgroup/{path}"), text);
        }
        machine
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn groups(&self) -> ControlGroups {
        ControlGroups::find(self.0.path(), self.0.path())
    }
}

const VERSION_2: &str = "\
23 28 0:22 / /proc rw - proc proc rw
30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate
";

#[test]
fn the_lowest_limit_above_a_service_counts() {
    let machine = Machine::new(
        "0::/system.slice/jobs.slice/tidegate.service\n",
        VERSION_2,
        &[
            ("system.slice/memory.max", "max\n"),
            ("system.slice/cpu.max", "150000 100000\n"),
            ("system.slice/jobs.slice/memory.max", "1048576\n"),
            ("system.slice/jobs.slice/tidegate.service/memory.max", "4194304\n"),
            ("system.slice/jobs.slice/tidegate.service/cpu.max", "max 100000\n"),
            ("system.slice/other.service/memory.max", "4096\n"),
        ],
    );
    assert_eq!(machine.groups().memory_limit(), Some(MIB));
    assert_eq!(machine.groups().cores(), Some(1.5));
    // `MemoryHigh` of systemd slows a service down before its limit is reached.
    let high = "sys/fs/cgroup/system.slice/jobs.slice/tidegate.service/memory.high";
    machine.write(high, "524288\n");
    assert_eq!(machine.groups().memory_limit(), Some(MIB / 2));
}

#[test]
fn a_container_sees_its_limit_with_and_without_a_namespace() {
    let files = [("memory.max", "1048576\n"), ("cpu.max", "200000 100000\n")];
    let with_namespace = Machine::new("0::/\n", VERSION_2, &files);
    // The group of the container is mounted, but its path is that of the host.
    let shared = VERSION_2.replace("0:26 /", "0:26 /docker/7f");
    let shared = Machine::new("0::/docker/7f\n", &shared, &files);
    // The process was moved to a group outside of its namespace.
    let outside = Machine::new("0::/../other\n", VERSION_2, &files);
    for machine in [with_namespace, shared, outside] {
        let groups = machine.groups();
        let found = (groups.memory_limit(), groups.cores());
        assert_eq!(found, (Some(MIB), Some(2.0)));
    }
}

#[test]
fn version_1_and_hybrid_machines_have_limits_too() {
    let mounts = "\
33 32 0:30 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct
36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
42 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw
";
    let cgroup = "4:memory:/a:b/inner\n3:cpu,cpuacct:/a:b\n1:name=systemd:/x\n0::/x\n";
    let machine = Machine::new(
        cgroup,
        mounts,
        &[
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/a:b/memory.limit_in_bytes", "1048576\n"),
            ("memory/a:b/memory.use_hierarchy", "1\n"),
            ("memory/a:b/inner/memory.limit_in_bytes", "2097152\n"),
            ("cpu,cpuacct/a:b/cpu.cfs_quota_us", "50000\n"),
            ("cpu,cpuacct/a:b/cpu.cfs_period_us", "100000\n"),
            ("cpu,cpuacct/cpu.cfs_quota_us", "-1\n"),
            ("cpu,cpuacct/cpu.cfs_period_us", "100000\n"),
            ("unified/x/cgroup.procs", "1\n"),
        ],
    );
    assert_eq!(machine.groups().memory_limit(), Some(MIB));
    assert_eq!(machine.groups().cores(), Some(0.5));
    // An old Linux may be told that a group doesn't limit those below it.
    let hierarchy = "sys/fs/cgroup/memory/a:b/memory.use_hierarchy";
    machine.write(hierarchy, "0\n");
    assert_eq!(machine.groups().memory_limit(), Some(2 * MIB));
}

#[test]
fn a_group_is_full_without_the_page_cache() {
    let files = |current: u64, cache: u64| {
        let statistics = format!("anon 1\ninactive_file {cache}\nactive_file 0\nshmem 5000\n");
        Machine::new(
            "0::/\n",
            VERSION_2,
            &[
                ("memory.max", "1048576\n"),
                ("memory.current", &current.to_string()),
                ("memory.stat", &statistics),
            ],
        )
    };
    let full = |current, cache| files(current, cache).groups().find_full(95);
    assert_eq!(full(MIB, MIB / 2), None, "half of it can be dropped");
    assert_eq!(full(MIB / 2, 0), None);
    let used = MIB - 4096;
    let expected = FullGroup { used, limit: MIB };
    assert_eq!(full(MIB, 4096), Some(expected));
}

#[test]
fn the_kills_of_a_group_are_counted() {
    let files = [("a/memory.events", "max 9\noom 3\noom_kill 2\noom_group_kill 0\n")];
    let machine = Machine::new("0::/a\n", VERSION_2, &files);
    assert_eq!(machine.groups().oom_kills(), Some(2));
}

#[test]
fn a_mount_point_may_have_spaces_and_files_may_be_missing() {
    assert_eq!(unescape(r"/my\040groups\134x"), Path::new(r"/my groups\x"));
    assert_eq!(unescape(r"/odd\9"), Path::new(r"/odd\9"));
    for (cgroup, mountinfo) in [("", ""), ("0::", "x - "), ("::\n:memory:/\n", VERSION_2)] {
        let groups = Machine::new(cgroup, mountinfo, &[]).groups();
        assert_eq!((groups.memory_limit(), groups.cores()), (None, None));
        assert_eq!(groups.find_full(0), None);
    }
}
