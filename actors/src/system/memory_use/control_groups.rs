//! The limits of this process's control groups, in versions 1 and 2 of Linux.
//!
//! Each group limits all groups below it, so the lowest limit counts. A container often shows only its own group, and a
//! service of systemd is somewhere in the middle.

use std::fs;
use std::path::{Component, Path, PathBuf};

/// The control group of a process, and all visible groups above it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControlGroups {
    memory: Vec<Group>,
    cpu: Vec<Group>,
}

/// A group that is almost full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FullGroup {
    /// The bytes in use, without the page cache that Linux can drop.
    pub used: u64,
    /// The bytes that may be in use.
    pub limit: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    One,
    Two,
}

/// A control group, by the folder of its files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Group {
    version: Version,
    folder: PathBuf,
}

impl ControlGroups {
    /// Finds the groups of this process.
    pub fn of_process() -> Self {
        Self::find(Path::new("/proc/self"), Path::new("/"))
    }

    /// Finds the groups of a process. `process` is its folder in `/proc`, and `root` contains the mount points.
    ///
    /// ```
    /// use tidegate::actors::memory_use::ControlGroups;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// std::fs::write(folder.path().join("cgroup"), "0::/jobs\n")?;
    /// let mount = "30 23 0:26 / /groups rw - cgroup2 cgroup2 rw\n";
    /// std::fs::write(folder.path().join("mountinfo"), mount)?;
    /// std::fs::create_dir_all(folder.path().join("groups/jobs"))?;
    /// std::fs::write(folder.path().join("groups/jobs/memory.max"), "1048576\n")?;
    /// let groups = ControlGroups::find(folder.path(), folder.path());
    /// assert_eq!(groups.memory_limit(), Some(1 << 20));
    /// # Ok::<(), std::io::Error>(())
    /// ```
    pub fn find(process: &Path, root: &Path) -> Self {
        let read = |name| fs::read_to_string(process.join(name)).unwrap_or_default();
        let groups = read("cgroup");
        let mounts = read("mountinfo");
        let mounts: Vec<Mount> = mounts.lines().filter_map(Mount::parse).collect();

        let groups_of = |controller: &str| {
            let found = groups.lines().filter_map(|line| {
                let mut fields = line.splitn(3, ':').skip(1);
                let controllers = fields.next()?;
                let path = Path::new(fields.next()?);
                // Only version 2 has one group for all controllers, and names none.
                let version = match controllers {
                    "" => Version::Two,
                    _ if controllers.split(',').any(|name| name == controller) => Version::One,
                    _ => return None,
                };

                // The mount that shows the most groups above this one.
                let mount = mounts
                    .iter()
                    .filter(|mount| mount.has(version, controller))
                    .min_by_key(|mount| {
                        let depth = mount.top.components().count();
                        (!path.starts_with(&mount.top), depth)
                    })?;
                Some(mount.groups(version, path, root))
            });
            found.flatten().collect()
        };

        ControlGroups { memory: groups_of("memory"), cpu: groups_of("cpu") }
    }

    /// Returns the lowest memory limit, in bytes. Version 1 has a huge number where there is no limit.
    pub fn memory_limit(&self) -> Option<u64> {
        self.memory.iter().filter_map(Group::memory_limit).min()
    }

    /// Returns a group that uses at least this share of its memory, in percent.
    pub fn find_full(&self, percent: u64) -> Option<FullGroup> {
        self.memory.iter().find_map(|group| {
            let limit = group.memory_limit()?;
            let threshold = (u128::from(limit) * u128::from(percent) / 100) as u64;
            // Linux has to add up the statistics when they are read, so the total comes first.
            let total = group.memory_in_use().filter(|used| *used >= threshold)?;
            let used = total.saturating_sub(group.droppable_cache());
            (used >= threshold).then_some(FullGroup { used, limit })
        })
    }

    /// Returns the number of processes in the group that Linux has killed because memory ran out.
    pub fn oom_kills(&self) -> Option<u64> {
        let kills = self.memory.iter().find_map(Group::oom_kills);
        // The topmost group has no counter, but the whole machine has one.
        kills.or_else(|| statistic(&fs::read_to_string("/proc/vmstat").ok()?, &["oom_kill"]))
    }

    /// Returns the lowest processor quota, in cores.
    pub fn cores(&self) -> Option<f64> {
        self.cpu.iter().filter_map(Group::cores).min_by(f64::total_cmp)
    }
}

impl Group {
    fn read(&self, file: &str) -> Option<String> {
        fs::read_to_string(self.folder.join(file)).ok()
    }

    /// Returns the number in a file; `None` for `max` and `-1`, which stand for no limit.
    fn number(&self, file: &str) -> Option<u64> {
        self.read(file)?.trim().parse().ok()
    }

    fn memory_limit(&self) -> Option<u64> {
        match self.version {
            Version::One => self.number("memory.limit_in_bytes"),
            // Beyond `memory.high`, Linux slows the processes down until they hardly move.
            Version::Two => {
                let limits = ["memory.max", "memory.high"];
                limits.iter().filter_map(|file| self.number(file)).min()
            }
        }
    }

    fn memory_in_use(&self) -> Option<u64> {
        match self.version {
            Version::One => self.number("memory.usage_in_bytes"),
            Version::Two => self.number("memory.current"),
        }
    }

    /// Returns the bytes of files in memory that Linux can read again. Files of a `tmpfs` are not among them.
    fn droppable_cache(&self) -> u64 {
        let names: &[&str] = match self.version {
            // Without `total_`, the groups below are left out.
            Version::One => &["total_inactive_file", "total_active_file"],
            Version::Two => &["inactive_file", "active_file", "slab_reclaimable"],
        };
        let statistics = self.read("memory.stat").unwrap_or_default();
        statistic(&statistics, names).unwrap_or(0)
    }

    fn oom_kills(&self) -> Option<u64> {
        let file = match self.version {
            Version::One => "memory.oom_control",
            Version::Two => "memory.events",
        };
        statistic(&self.read(file)?, &["oom_kill"])
    }

    fn cores(&self) -> Option<f64> {
        let (quota, period) = match self.version {
            Version::One => (self.number("cpu.cfs_quota_us")?, self.number("cpu.cfs_period_us")?),
            Version::Two => {
                let text = self.read("cpu.max")?;
                let (quota, period) = text.trim().split_once(' ')?;
                (quota.parse().ok()?, period.parse().ok()?)
            }
        };
        (period > 0).then(|| quota as f64 / period as f64)
    }
}

/// Returns the sum of the named numbers in a file with a name and a number on each line; `None` if it has none of them.
fn statistic(text: &str, names: &[&str]) -> Option<u64> {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .filter(|(name, _)| names.contains(name))
        .filter_map(|(_, number)| number.trim().parse::<u64>().ok())
        .reduce(u64::saturating_add)
}

/// A mounted hierarchy of groups.
struct Mount {
    /// The group that is visible at the mount point.
    top: PathBuf,
    point: PathBuf,
    kind: String,
    options: String,
}

impl Mount {
    /// Reads a line of `mountinfo`.
    fn parse(line: &str) -> Option<Self> {
        let (mount, system) = line.split_once(" - ")?;
        let mut mount = mount.split(' ').skip(3);
        let mut system = system.split(' ');
        Some(Mount {
            top: unescape(mount.next()?),
            point: unescape(mount.next()?),
            kind: system.next()?.to_owned(),
            options: system.nth(1).unwrap_or_default().to_owned(),
        })
    }

    fn has(&self, version: Version, controller: &str) -> bool {
        match version {
            Version::One => {
                self.kind == "cgroup" && self.options.split(',').any(|option| option == controller)
            }
            Version::Two => self.kind == "cgroup2",
        }
    }

    /// Returns the group with this path and all above it, as far as they are visible.
    fn groups(&self, version: Version, path: &Path, root: &Path) -> Vec<Group> {
        let point = self.point.strip_prefix("/").unwrap_or(&self.point);
        let top = root.join(point);
        // A path that leads out of its namespace is not visible here, but the group at the mount point limits as well.
        let below = path
            .strip_prefix(&self.top)
            .ok()
            .filter(|path| !path.components().any(|component| component == Component::ParentDir));
        let lowest = below.map_or(top.clone(), |below| top.join(below));

        // Before Linux 5.11, a group of version 1 could ignore those below it.
        let limits_process = |group: &Group| {
            group.folder == lowest || group.number("memory.use_hierarchy") != Some(0)
        };
        lowest
            .ancestors()
            .take_while(|folder| folder.starts_with(&top))
            .map(|folder| Group { version, folder: folder.to_owned() })
            .filter(limits_process)
            .collect()
    }
}

/// Returns a path of `mountinfo`, in which a space is `\040`.
fn unescape(text: &str) -> PathBuf {
    let mut pieces = text.split('\\');
    let mut path = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let code = piece.get(..3).and_then(|code| u8::from_str_radix(code, 8).ok());
        match code {
            Some(code) => {
                path.push(char::from(code));
                path.push_str(&piece[3..]);
            }
            None => {
                path.push('\\');
                path.push_str(piece);
            }
        }
    }
    path.into()
}

#[cfg(test)]
mod tests;
