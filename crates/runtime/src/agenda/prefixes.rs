use catga_core::StreamName;

use super::pointer;

/// The prefixes of all records and streams of the agenda.
const PREFIXES: [&str; 6] = [
    pointer::PREFIX,
    crate::saga::PREFIX,
    crate::saga::CANCEL_PREFIX,
    crate::saga::WAIT_PREFIX,
    crate::schedule::PREFIX,
    crate::sends::PREFIX,
];

/// True for a record or stream of the agenda.
pub(crate) fn is_of_agenda(name: &StreamName) -> bool {
    PREFIXES.iter().any(|prefix| name.as_str().starts_with(prefix))
}
