//! The memory of the process and its limit, as Linux reports them, and the projections that may fill it.

use std::path::{Path, PathBuf};

use crate::{Finding, FindingCode, Node};

/// From this size of its checkpoint on, a projection is unlikely to be bounded.
const PROJECTION_BYTES: u64 = 32 << 20;

/// In bytes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Memory {
    pub(crate) resident: u64,
    /// The lowest limit of the control groups of the process, or else the memory of the machine.
    pub(crate) limit: u64,
}

impl Memory {
    /// None in a simulation, and on other systems.
    pub(crate) fn of(node: &Node) -> Option<Self> {
        let files = node.0.context.host.files();
        // These files have no length, so the port cannot read them.
        Self::read(&|path| std::fs::read_to_string(files.real_path(path)?).ok())
    }

    fn read(text: &dyn Fn(&Path) -> Option<String>) -> Option<Self> {
        let resident = bytes_of("VmRSS:", &text(Path::new("/proc/self/status"))?)?;
        let machine = text(Path::new("/proc/meminfo")).and_then(|it| bytes_of("MemTotal:", &it));
        let groups = text(Path::new("/proc/self/cgroup")).unwrap_or_default();
        let files = groups.lines().flat_map(limit_files);
        let limits = files.filter_map(|file| text(&file)?.trim().parse::<u64>().ok());
        Some(Self { resident, limit: limits.chain(machine).min()? })
    }

    fn finding(self) -> Option<Finding> {
        (self.resident >= self.limit / 5 * 4).then(|| {
            FindingCode::MemoryLow.finding(format!(
                "low memory: the process has {} of {} MiB, and is killed at that limit. Raise it, or move large \
                 projections into tables",
                self.resident >> 20,
                self.limit >> 20
            ))
        })
    }
}

pub(crate) fn add_findings(node: &Node, found: &mut Vec<Finding>) {
    found.extend(Memory::of(node).and_then(Memory::finding));
    for (name, bytes) in node.0.projections.sizes().filter(|it| it.1 >= PROJECTION_BYTES) {
        let message = format!(
            "projection `{name}` has {} MiB; each start reads all of it, and a checkpoint needs its memory twice: keep \
             what grows in a table",
            bytes >> 20
        );
        found.push(FindingCode::ProjectionLarge.finding(message).with("projection", name));
    }
}

/// The value of a line such as `VmRSS: 2048 kB`.
fn bytes_of(name: &str, text: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The files that may limit the group in a line of `/proc/self/cgroup`. In a container, the root is its own group.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let (root, group, file) = match line.split_once(':').and_then(|it| it.1.split_once(":/")) {
        Some(("", group)) => ("/sys/fs/cgroup", group, "memory.max"),
        Some(("memory", group)) => ("/sys/fs/cgroup/memory", group, "memory.limit_in_bytes"),
        _ => return Vec::new(),
    };
    Path::new(group).ancestors().map(|group| Path::new(root).join(group).join(file)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory(groups: &str) -> Memory {
        let files = [
            ("/proc/self/status", "VmHWM:\t 9 kB\nVmRSS:\t 4 kB\n"),
            ("/proc/meminfo", "MemTotal: 100 kB\n"),
            ("/proc/self/cgroup", groups),
            ("/sys/fs/cgroup/pod/node/memory.max", "max\n"),
            ("/sys/fs/cgroup/pod/memory.max", "5120\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "6000\n"),
        ];
        let text =
            |path: &Path| Some(files.iter().find(|it| Path::new(it.0) == path)?.1.to_owned());
        Memory::read(&text).expect("it is known")
    }

    #[test]
    fn memory_is_low_at_four_fifths_of_the_lowest_limit() {
        for (groups, limit, is_low) in [
            ("0::/pod/node\n", 5120, true),
            ("5:cpu:/pod\n4:memory:/docker/1\n0::/\n", 6000, false),
            ("0::/\n", 102_400, false),
        ] {
            assert_eq!(memory(groups), Memory { resident: 4096, limit });
            assert_eq!(memory(groups).finding().is_some(), is_low);
        }
    }
}
