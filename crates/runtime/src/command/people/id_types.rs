//! Reports ids of two types with one number: they are one person, so the erasure of either destroys the data of both.
//!
//! Equal UUIDs or texts are no coincidence, and a plain number may be an id of any type.

use catga_core::sorted::VecMap;
use parking_lot::Mutex;

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::message_type::without_path;

/// The lowest numbers are kept, since two sequences overlap there.
const NUMBERS_MAX: usize = 4096;

/// The type in which this process has first seen each number.
#[derive(Debug, Default)]
pub(crate) struct IdTypes(Mutex<VecMap<u64, &'static str>>);

impl IdTypes {
    pub(crate) fn note(&self, node: &NodeContext, id: &str, rust_name: &'static str) {
        let is_own_type = rust_name.contains("::") && !rust_name.ends_with("::String");
        // `017` and `+17` are other people than `17`.
        let is_compared = is_own_type && !id.starts_with(['0', '+']);
        let (true, Ok(number)) = (is_compared, id.parse()) else { return };
        let mut types = self.0.lock();
        let first = *types.entry(number).or_insert(rust_name);
        if types.len() > NUMBERS_MAX {
            types.pop_last();
        }
        drop(types);
        if without_path(first) != without_path(rust_name) {
            let message = format!(
                "a `{first}` and a `{rust_name}` with the same number are one person, so erasing either erases both; \
                 add the kind, as in `tx.person(&(\"customer\", id))`, or if they are one person, use one type"
            );
            node.findings.warn(FindingCode::PersonIdShared.finding(message));
        }
    }
}
