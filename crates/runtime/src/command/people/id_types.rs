//! Warns if ids of two Rust types have the same number, and so name the same person.
//!
//! `CustomerId(17)` and `EmployeeId(17)` both become the id `17`, so they are one person with one key. Erasing either
//! then destroys the data of both.
//!
//! Only numbers in the program's own id types are compared. UUIDs or texts are not equal by accident, and a plain
//! number such as a `u64` may stand for an id of any type.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::message_type::without_path;

/// At most this many numbers are remembered. The lowest are kept, since two id sequences that both count up from 1
/// overlap there.
const NUMBERS_MAX: usize = 4096;

/// For each number, the name of the Rust type in which this process has first seen it.
#[derive(Debug, Default)]
pub(crate) struct IdTypes(Mutex<BTreeMap<u64, &'static str>>);

impl IdTypes {
    /// Notes that the Rust type `rust_name` was used for the person `id`. Raises a finding if another type has had the
    /// same number.
    pub(crate) fn note(&self, node: &NodeContext, id: &str, rust_name: &'static str) {
        // Only the program's own id types count. `String` is excluded by name, and a primitive such as `u64` has no
        // `::` in its name.
        let is_own_type = rust_name.contains("::") && !rust_name.ends_with("::String");
        // Also skip `017` and `+17`: they parse as 17, but are not the same person as `17`.
        if !is_own_type || id.starts_with(['0', '+']) {
            return;
        }
        let Ok(number) = id.parse() else { return };

        let mut types = self.0.lock();
        let first = *types.entry(number).or_insert(rust_name);
        if types.len() > NUMBERS_MAX {
            types.pop_last();
        }
        drop(types);

        // Types with the same name in different modules count as one type.
        if without_path(first) != without_path(rust_name) {
            let message = format!(
                "a `{first}` and a `{rust_name}` with the same number are one person, so erasing either erases both; \
                 add the kind, as in `tx.person(&(\"customer\", id))`, or if they are one person, use one type"
            );
            node.findings.warn(FindingCode::PersonIdShared.finding(message));
        }
    }
}
