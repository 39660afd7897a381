//! Reads the memory use of the process and its limit from Linux. Warns when the process approaches that limit, and when
//! a projection has grown so large that it may fill the memory.

use std::path::{Path, PathBuf};

use crate::{Finding, FindingCode, Node};

/// A projection whose checkpoint has this size probably grows without a bound, so the health warns of it.
const LARGE_PROJECTION_BYTES: u64 = 32 << 20;

/// The memory that the process uses and may use, in bytes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProcessMemory {
    pub(crate) resident: u64,
    /// The lowest limit of the control groups of the process, or the memory of the machine if that is less.
    pub(crate) limit: u64,
}

impl ProcessMemory {
    /// Measures the process of `node`. `None` in a simulation, and on systems other than Linux.
    pub(crate) fn of(node: &Node) -> Option<Self> {
        let files = node.0.context.host.files();
        // Read with `std`: the host's `Files` needs a file's length to read it, and the kernel's files report no
        // length.
        Self::read(&|path| std::fs::read_to_string(files.real_path(path)?).ok())
    }

    fn read(read_file: &dyn Fn(&Path) -> Option<String>) -> Option<Self> {
        let status = read_file(Path::new("/proc/self/status"))?;
        let resident = bytes_of("VmRSS:", &status)?;

        let meminfo = read_file(Path::new("/proc/meminfo"));
        let machine_total = meminfo.and_then(|meminfo| bytes_of("MemTotal:", &meminfo));

        // The file of a group without a limit may contain `max`, which is no number and is skipped.
        let groups = read_file(Path::new("/proc/self/cgroup")).unwrap_or_default();
        let files = groups.lines().flat_map(limit_files);
        let group_limits = files.filter_map(|file| read_file(&file)?.trim().parse::<u64>().ok());

        let limit = group_limits.chain(machine_total).min()?;
        Some(Self { resident, limit })
    }

    /// Returns a warning if the process uses at least four fifths of its limit.
    fn finding(self) -> Option<Finding> {
        if self.resident < self.limit / 5 * 4 {
            return None;
        }
        Some(FindingCode::MemoryLow.finding(format!(
            "low memory: the process has {} of {} MiB, and is killed at that limit. Raise it, or move large \
             projections into tables",
            self.resident >> 20,
            self.limit >> 20
        )))
    }
}

pub(crate) fn add_findings(node: &Node, found: &mut Vec<Finding>) {
    found.extend(ProcessMemory::of(node).and_then(ProcessMemory::finding));

    for (name, bytes) in node.0.projections.sizes() {
        if bytes < LARGE_PROJECTION_BYTES {
            continue;
        }
        let message = format!(
            "projection `{name}` has {} MiB; each start reads all of it, and a checkpoint needs its memory twice: keep \
             what grows in a table",
            bytes >> 20
        );
        found.push(FindingCode::ProjectionLarge.finding(message).with("projection", name));
    }
}

/// Finds the line of `text` that begins with `name`, such as `VmRSS: 2048 kB`, and returns its value in bytes.
fn bytes_of(name: &str, text: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: u64 = value.split_whitespace().next()?.parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// The files that may hold a memory limit for the control group in one `line` of `/proc/self/cgroup`.
///
/// A line has the form `ID:CONTROLLERS:/GROUP`. The limits of all ancestors of the group apply too. That includes the
/// root, since a container sees its own group as the root.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let Some((_id, rest)) = line.split_once(':') else { return Vec::new() };
    let Some((controllers, group)) = rest.split_once(":/") else { return Vec::new() };
    let files_below = |root: &str, file: &str| {
        let groups = Path::new(group).ancestors();
        groups.map(|group| Path::new(root).join(group).join(file)).collect()
    };
    match controllers {
        // Version 2 of control groups names no controller.
        "" => files_below("/sys/fs/cgroup", "memory.max"),
        // Version 1 has a separate tree for each controller.
        "memory" => files_below("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory(groups: &str) -> ProcessMemory {
        let files = [
            ("/proc/self/status", "VmHWM:\t 9 kB\nVmRSS:\t 4 kB\n"),
            ("/proc/meminfo", "MemTotal: 100 kB\n"),
            ("/proc/self/cgroup", groups),
            ("/sys/fs/cgroup/pod/node/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "5120\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "6000\n"),
        ];
        let read_file = |path: &Path| {
            let (_, text) = files.into_iter().find(|(name, _)| Path::new(name) == path)?;
            Some(text.to_owned())
        };
        ProcessMemory::read(&read_file).expect("it is known")
    }

    #[test]
    fn memory_is_low_at_four_fifths_of_the_lowest_limit() {
        for (groups, limit, is_low) in [
            ("0::/pod/node\n", 5120, true),
            ("5:cpu:/pod\n4:memory:/docker/1\n0::/\n", 6000, false),
            ("0::/\n", 102_400, false),
        ] {
            assert_eq!(memory(groups), ProcessMemory { resident: 4096, limit });
            assert_eq!(memory(groups).finding().is_some(), is_low);
        }
    }
}
