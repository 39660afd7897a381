//! Tells the registrations of this table on this server from those that a dump or a snapshot has brought along. A node
//! on the copy would otherwise join the nodes of the original, whose secret it has too.
//!
//! The upper half of the column `renewals` is a *mark* of the table and the server. A further column would need the
//! owner of the table and a lock that waits for each `pg_dump`, and would vanish with the restore of an older dump.

use std::collections::BTreeMap;

use catga_tape::Address;

use super::Registration;

/// The bits of the column `renewals` that count.
pub(super) const COUNT_MASK: i64 = 0xffff_ffff;

/// The SQL expression of the mark of `table`, which is positive. It needs no privilege, and is the same in all sessions.
///
/// A restored dump has another OID, a database from a template another name, and a physical copy another start time.
/// A restart or a promoted standby changes the mark too, and each process then sets it with its next renewal.
pub(super) fn mark(table: &str) -> String {
    format!(
        "(((hashtext(concat_ws(' ', '{table}'::regclass::oid, current_database(),
             (extract(epoch from pg_postmaster_start_time()) * 1000)::bigint)) & 2147483647) | 1)::bigint << 32)"
    )
}

/// Where a row was last written.
#[derive(Clone, Copy, Debug)]
pub(super) enum Origin {
    Here,
    Elsewhere,
    /// An older release has written it, without a mark.
    Unknown,
}

impl Origin {
    pub(super) fn of(marked_count: i64, own_mark: i64) -> Self {
        match marked_count & !COUNT_MASK {
            0 => Self::Unknown,
            mark if mark == own_mark => Self::Here,
            _ => Self::Elsewhere,
        }
    }
}

/// Watches the rows of older releases. Such a row was written here once it changes, since nothing renews it in a copy.
#[derive(Debug, Default)]
pub(super) struct UnmarkedRows {
    /// Those of the last listing; none before the first.
    last: Option<BTreeMap<Address, Sighting>>,
}

#[derive(Debug)]
struct Sighting {
    renewals: u64,
    is_proven: bool,
}

impl UnmarkedRows {
    /// Returns the registrations of a listing that were written here.
    pub(super) fn keep_proven(&mut self, rows: Vec<(Registration, Origin)>) -> Vec<Registration> {
        let mut sightings = BTreeMap::default();
        let mut proven = Vec::new();
        for (registration, origin) in rows {
            let is_proven = match origin {
                Origin::Here => true,
                Origin::Elsewhere => false,
                Origin::Unknown => {
                    let is_proven = self.has_changed(&registration);
                    let sighting = Sighting { renewals: registration.renewals, is_proven };
                    sightings.insert(registration.address.clone(), sighting);
                    is_proven
                }
            };
            if is_proven {
                proven.push(registration);
            }
        }
        self.last = Some(sightings);
        proven
    }

    fn has_changed(&self, registration: &Registration) -> bool {
        let Some(last) = &self.last else { return false };
        match last.get(&registration.address) {
            Some(sighting) => sighting.is_proven || sighting.renewals != registration.renewals,
            // A process that has just started. A dump that is restored under this node has rows with renewals.
            None => registration.renewals == 0,
        }
    }
}
