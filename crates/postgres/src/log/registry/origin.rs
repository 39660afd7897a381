//! Distinguishes live registrations from those that were copied with a dump or a snapshot. A node on the copy would
//! otherwise join the nodes of the original, whose secret it has too.
//!
//! The upper half of the column `renewals` is a *mark* of the table and the server. A further column would need the
//! owner of the table and a lock that waits for each `pg_dump`, and would vanish with the restore of an older dump.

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
