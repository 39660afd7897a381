//! Measures the free space on the disk of a node's data directory, and warns when little is left.

use crate::{Finding, FindingCode, Node};

/// Health is degraded below this much free space. A busy node writes this much within a minute.
const LOW_BYTES: u64 = 256 << 20;

/// The free bytes on the disk of the data directory. `None` if the node has no data directory, or if the file system
/// does not report its free space.
pub(crate) fn free_disk_bytes(node: &Node) -> Option<u64> {
    let files = node.0.context.host.files();
    files.space(node.data_dir()?).ok()
}

pub(crate) fn add_findings(node: &Node, found: &mut Vec<Finding>) {
    if let Some(why) = disk_space_warning(node) {
        found.push(FindingCode::DiskSpaceLow.finding(why));
    }
}

fn disk_space_warning(node: &Node) -> Option<String> {
    let free = free_disk_bytes(node).filter(|free| *free < LOW_BYTES)?;
    Some(format!(
        "low disk space: {} MiB are left at {}; on a full disk the node rejects commands. Free some space, or \
             enlarge the disk",
        free >> 20,
        node.data_dir()?.display()
    ))
}
