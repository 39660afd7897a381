//! Finds the tables of other schemas that folds write, also through views, triggers and functions.

use std::collections::BTreeSet;

use catga_vocabulary::Statement;
use parking_lot::Mutex;
use tokio_postgres::Error;

use crate::session::Session;

/// A statement takes this lock on each table that it writes, and on its own target already when it is parsed.
const SELECT_WRITTEN: &str = "
    select format('%I.%I', nspname, relname) from pg_locks
    join pg_class on pg_class.oid = coalesce(pg_partition_root(relation)::oid, relation)
    join pg_namespace on pg_namespace.oid = relnamespace
    where pid = pg_backend_pid() and mode = 'RowExclusiveLock' and relkind in ('r', 'p', 'f')
        and relpersistence <> 't' and nspname not in (current_schema(), 'pg_catalog')";

/// What the transactions of one table have written outside of its schema.
#[derive(Default)]
pub(super) struct OutsideWrites {
    pub(super) tables: Mutex<BTreeSet<String>>,
    /// The statements that were checked lately. Reading the locks of a server is too costly for each transaction.
    pub(super) checked: Mutex<BTreeSet<&'static str>>,
}

impl OutsideWrites {
    /// Checks the open transaction, if one of its `statements` is unchecked.
    pub(super) async fn check(
        &self,
        session: &mut Session,
        statements: &[Statement],
    ) -> Result<(), Error> {
        if statements.iter().any(|statement| !self.checked.lock().contains(statement.sql)) {
            self.read(session).await?;
            self.checked.lock().extend(statements.iter().map(|statement| statement.sql));
        }
        Ok(())
    }

    /// Adds the tables that the open transaction has locked.
    pub(super) async fn read(&self, session: &mut Session) -> Result<(), Error> {
        let select = session.prepare(SELECT_WRITTEN).await?;
        for row in session.client.query(&select, &[]).await? {
            self.tables.lock().insert(row.try_get(0)?);
        }
        Ok(())
    }
}
