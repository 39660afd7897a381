//! Detects that a database has gone back in time, or is a copy.
//!
//! Before a node writes lost records back, it notes the time in the comment of their table. A comment needs no change
//! of a schema, and the inbox can read it even if its role has no rights on the journal.

const NOTE: &str = "lost records were written back at ";

/// The statement that makes the note on `table`, unless another node has written the place `first` meanwhile.
///
/// Only the owner of a table may comment on it. Another role must still be able to save the records.
pub(crate) fn note(table: &str, first: u64) -> String {
    format!(
        "set transaction isolation level read committed;
         do $$ begin
             if not exists (select from {table} where place >= {first}) then
                 execute format('comment on table {table} is %L', '{NOTE}' || clock_timestamp());
             end if;
         exception when insufficient_privilege then null;
         end $$"
    )
}

/// The SQL expression for the last note on the journal `incarnation`. It is empty without a note, and null if the
/// database lacks that journal.
pub(crate) fn last_note(incarnation: u64) -> String {
    format!(
        "(select max(coalesce(substring(obj_description(oid, 'pg_class') from '^{NOTE}.*'), ''))
          from pg_class where relname = 'tape_{incarnation:x}')"
    )
}

/// The SQL expression for the number that `initdb` has given the server, and that its standbys share. It is null if the
/// role may not read it. A plain call would fail then even in a branch that is not taken.
const SERVER: &str = "case when has_function_privilege(to_regprocedure('pg_control_system()'), 'execute')
    then substring(query_to_xml('select system_identifier from pg_control_system()', false, true, '')::text
        from '>(-?[0-9]+)<') end";

/// The SQL expression that tells `table` from its copies: a restored dump has another OID or another server, and a
/// database from a template another name. A restart, a failover and `vacuum full` change none of them.
pub(crate) fn identity(table: &str) -> String {
    format!("concat_ws(' ', '{table}'::regclass::oid, current_database(), {SERVER})")
}

/// The SQL expression that changes whenever the database may have gone back in time.
///
/// A connection outlasts `pg_restore`, which gives the table a new file. Through a pooler it also outlasts a failover
/// and a restore of the server's files, after which the server has another start time. The note alone would come too
/// late, since the program may send rows before a node finds its records missing.
pub(super) fn generation(incarnation: u64) -> String {
    format!(
        "concat_ws(' ', pg_relation_filenode('catga.commands'), extract(epoch from pg_postmaster_start_time()), {})",
        last_note(incarnation)
    )
}
