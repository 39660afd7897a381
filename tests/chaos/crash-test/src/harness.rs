//! What all tests of processes share: the crash test, chaos with its workload and drills, the tests of the order
//! cluster, and those of rolling upgrades.
//!
//! | to | use |
//! |---|---|
//! | start, kill, pause and await nodes | [`catga_fleet::Servers`] |
//! | run clients against them | [`Load`], or [`RecordedLoad`] to keep each response |
//! | ask a node, or wait for a condition | [`Patience`], [`probe`] |
//! | place orders, and compare them afterwards | [`order_call`], [`Comparison`] |
//!
//! An error is either a [`Violation`] by the nodes or a failure of the harness, as [`is_verdict`] tells.

mod load;
mod orders;
mod patience;
mod promises;
mod recorded_load;
mod violation;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use catga_fleet::Status;

pub use self::load::{Gate, Load, Worker};
pub use self::orders::{Order, OrderStatus, order_call, orders_of};
pub use self::patience::{Patience, as_operator, describe, linearizable, probe};
pub use self::promises::{Comparison, Promise};
pub use self::recorded_load::{Attempt, RecordedLoad};
pub use self::violation::{Violation, is_verdict, violation};

/// The `ADMIN_TOKEN` of nodes that get requests [`as_operator`].
pub const OPERATOR_TOKEN: &str = "the token of the operators of a chaos run";

/// Returns the number of members that vote.
pub fn voters(status: &Status) -> usize {
    status.members.iter().filter(|member| member.has_vote).count()
}

/// Returns the content of each file below `dir`.
///
/// # Errors
/// When a file cannot be read.
pub fn files_below(dir: &Path) -> io::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_below(&path)?);
        } else {
            let content = fs::read(&path)?;
            files.insert(path, content);
        }
    }
    Ok(files)
}
