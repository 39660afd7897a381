use catga_core::StreamName;

use super::pointer;

/// The prefixes of all records and streams of the agenda.
const PREFIXES: [&str; 6] = [
    pointer::PREFIX,
    crate::jobs::saga::PREFIX,
    crate::jobs::saga::CANCEL_PREFIX,
    crate::jobs::saga::WAIT_PREFIX,
    crate::jobs::schedule::PREFIX,
    crate::jobs::sends::PREFIX,
];

/// True for a record or stream of the agenda.
pub(crate) fn is_of_agenda(name: &StreamName) -> bool {
    PREFIXES.iter().any(|prefix| name.as_str().starts_with(prefix))
}
