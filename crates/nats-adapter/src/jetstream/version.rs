//! The releases of nats-server that can hold a journal.

use catga_tape::StoreError;

use crate::NatsConnection;

/// Major, minor and patch.
type Version = (u32, u32, u32);

/// In earlier versions of NATS, a new stream leader checked the expected sequence before it had applied its Raft log.
const MIN: Version = (2, 11, 0);

/// Fails if the server is too old.
pub(super) fn check(connection: &NatsConnection) -> Result<(), StoreError> {
    let version = connection.client().server_info().version;
    if parse(&version).is_some_and(|version| version < MIN) {
        return Err(StoreError::Unusable(format!(
            "NATS at {} has version {version}, which may store two records at one place of the journal: upgrade it \
             to 2.12.6 or later",
            connection.options()
        )));
    }
    Ok(())
}

/// True if a Raft leader of this release may count entries of former terms as committed, and then lose them
/// (pull request 7955 of nats-server).
pub(super) fn may_lose_replicated_messages(version: &str) -> bool {
    let is_fixed = |version| version >= (2, 14, 0) || ((2, 12, 6)..(2, 13, 0)).contains(&version);
    parse(version).is_some_and(|version| !is_fixed(version))
}

/// Parses `2.12.6` and `2.14.0-RC.1`.
pub(crate) fn parse(version: &str) -> Option<Version> {
    let mut numbers = version.split(['.', '-', '+']).map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??, numbers.next()??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fix_of_raft_is_in_two_series() {
        for version in ["2.11.17", "2.12.5", "2.13.0-dev"] {
            assert!(may_lose_replicated_messages(version), "{version}");
        }
        for version in ["2.12.6", "2.12.10", "2.14.0", "2.15.1", "3.0.0-RC.1"] {
            assert!(!may_lose_replicated_messages(version), "{version}");
        }
    }
}
