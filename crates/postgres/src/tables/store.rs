use std::fmt;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use catga_vocabulary::{
    Cancelled, Offset, RowSet, Statement, TableError, TableFuture, TablePlace, TableQuery,
    TableStore,
};
use futures_util::future::{Either, select};
use tokio::sync::Mutex;
use tokio_postgres::Error;
use tokio_postgres::error::SqlState;

use crate::error::{is_disconnected, statement_error, store_error};
use crate::location::Location;
use crate::session::Session;
use crate::tables::outside_writes::OutsideWrites;
use crate::tables::query;
use crate::tables::readers::Readers;
use crate::tables::schema::{
    ADD_TRIGGERS, CurrentSchema, NOTE_SHAPES, SELECT_FOREIGN_CHANGE, SELECT_IS_WATCHED,
    SELECT_OTHER_SHAPE, Scope, open, remove_former, schema_name,
};
use crate::tables::writer::{self, TransactionError};

/// How often a node marks a table as in use, since it may have no events for weeks.
const TOUCH_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// One table in its own schema, whose row in `catga_progress` has the position.
pub(crate) struct PostgresTableStore {
    scope: Scope,
    current: CurrentSchema,
    readers: Arc<Readers>,
    writer: Mutex<Writer>,
    /// The highest position that this node has seen. A query must not return older rows, as after a failover to a
    /// server that lacks the newest transactions.
    seen: AtomicU64,
    statement_timeout: Duration,
    begin_sql: String,
    outside: OutsideWrites,
}

/// The connection that writes.
#[derive(Default)]
struct Writer {
    session: Option<Session>,
    /// The positions before and after the open transaction.
    transaction: Option<(Offset, Offset)>,
}

impl PostgresTableStore {
    /// Opens the table at `place`, and creates it if it does not exist.
    pub(crate) async fn open(
        readers: Arc<Readers>,
        place: &TablePlace,
    ) -> Result<Arc<Self>, TableError> {
        let scope = Scope::new(schema_name(place));
        let current = CurrentSchema::new(place);
        let (writer, seen, outside) = Default::default();
        let statement_timeout = place.statement_timeout;
        let begin_sql = writer::begin_sql(&scope, statement_timeout);
        let store = Arc::new(Self {
            scope,
            current,
            readers,
            writer,
            seen,
            statement_timeout,
            begin_sql,
            outside,
        });
        let mut writer = store.writer.lock().await;
        let session = store.session(&mut writer).await?;
        open(session, place, &store.scope, store.location()).await?;
        store.current.update(session).await;
        remove_former(session, place, store.location()).await;
        drop(writer);
        store.readers.server.thread.spawn(touch_while_used(Arc::downgrade(&store)));
        Ok(store)
    }

    fn location(&self) -> &Location {
        &self.readers.server.location
    }

    /// Returns the connection of `writer`, and opens it if necessary.
    async fn session<'a>(&self, writer: &'a mut Writer) -> Result<&'a mut Session, TableError> {
        let is_open = writer.session.as_ref().is_some_and(|session| !session.client.is_closed());
        if !is_open {
            *writer = Writer::default();
            writer.session = Some(self.readers.server.connect().await?);
        }
        Ok(writer.session.as_mut().expect("the session was opened above"))
    }

    /// Ends the transaction after `error`, and returns the result of `convert`, or `Unavailable` if there is no
    /// session.
    async fn fail(
        &self,
        writer: &mut Writer,
        error: &Error,
        convert: impl FnOnce(&Session) -> TableError,
    ) -> TableError {
        writer.transaction = None;
        let Some(mut session) = writer.session.take() else {
            return TableError::Unavailable(format!(
                "{}: the connection is closed",
                self.location()
            ));
        };
        let converted = convert(&session);
        // A prepared statement may be stale, such as after a manual change of the table.
        session.forget_statements();
        // After a fault of the server the connection is closed, so that the next one may reach a new primary.
        let may_stay = !is_disconnected(error) && !matches!(converted, TableError::Unavailable(_));
        if may_stay && session.client.batch_execute("rollback").await.is_ok() {
            writer.session = Some(session);
        }
        converted
    }

    async fn fail_own(&self, writer: &mut Writer, error: &Error) -> TableError {
        let convert =
            |session: &_| store_error(session, error, &self.scope.schema, self.location());
        self.fail(writer, error, convert).await
    }

    /// Reads the position with `select`.
    async fn read_position(&self, writer: &mut Writer, select: &str) -> Result<Offset, TableError> {
        let session = self.session(writer).await?;
        let read = async {
            let statement = session.prepare(select).await?;
            session.client.query_one(&statement, &[]).await?.try_get::<_, i64>(0)
        };
        match read.await {
            Ok(position) => {
                let position = Offset(position.try_into().unwrap_or_default());
                self.has_seen(position);
                Ok(position)
            }
            Err(error) => {
                let convert =
                    |session: &_| store_error(session, &error, &self.scope.schema, self.location());
                let converted = convert(
                    writer.session.as_ref().expect("the failed statement ran on this session"),
                );
                writer.session = None;
                Err(converted)
            }
        }
    }

    fn has_seen(&self, position: Offset) {
        self.seen.fetch_max(position.0, Ordering::AcqRel);
    }

    async fn begin_at(&self, from: Offset, to: Offset) -> Result<(), TableError> {
        let mut writer = self.writer.lock().await;
        let is_open = writer.transaction.take().is_some();
        let session = self.session(&mut writer).await?;
        let begun = async {
            if is_open {
                session.client.batch_execute("rollback").await?;
            }
            writer::begin(session, &self.scope, &self.begin_sql, from, to).await
        };
        match begun.await {
            Ok(true) => {
                writer.transaction = Some((from, to));
                Ok(())
            }
            Ok(false) => Err(TableError::Fenced),
            Err(error) => Err(self.fail_own(&mut writer, &error).await),
        }
    }

    async fn run_all(&self, statements: &[Statement]) -> Result<(), TableError> {
        let mut writer = self.writer.lock().await;
        if writer.transaction.is_none() {
            return Err(self.no_transaction());
        }
        let Some(session) = writer.session.as_mut() else {
            return Err(self.no_transaction());
        };
        let began = Instant::now();
        let mut answered = began;
        let ran = async {
            writer::run(session, statements, self.statement_timeout, &mut answered).await?;
            self.outside.check(session, statements).await.map_err(TransactionError::Block)
        };
        let Err(failure) = ran.await else { return Ok(()) };
        match failure {
            TransactionError::Driver(index, error) => {
                // An operator's cancellation has the same code. The last answer may have been read late.
                let has_timed_out = error.code() == Some(&SqlState::QUERY_CANCELED)
                    && began.elapsed() >= self.statement_timeout
                    && answered.elapsed() >= self.statement_timeout / 2;
                let convert = |session: &_| {
                    if has_timed_out {
                        let reason =
                            "the statement timed out (`limits.attempt_timeout`)".to_owned();
                        TableError::Statement { index, reason }
                    } else {
                        statement_error(session, &error, index, self.location())
                    }
                };
                Err(self.fail(&mut writer, &error, convert).await)
            }
            TransactionError::Block(error) => {
                let convert = |session: &Session| {
                    TableError::Unavailable(format!(
                        "{}: {}",
                        self.location(),
                        session.reason(&error)
                    ))
                };
                Err(self.fail(&mut writer, &error, convert).await)
            }
            TransactionError::Values(index) => {
                writer.transaction = None;
                writer.session = None;
                let reason = "it has another number of placeholders than values".to_owned();
                Err(TableError::Statement { index, reason })
            }
        }
    }

    async fn commit_all(&self, notes: &[(&str, Vec<u8>)]) -> Result<(), TableError> {
        let mut writer = self.writer.lock().await;
        let (Some((from, to)), Some(session)) = (writer.transaction.take(), &mut writer.session)
        else {
            return Err(self.no_transaction());
        };
        let error = match writer::commit(session, notes).await {
            Ok(Ok(())) => {
                self.has_seen(to);
                return Ok(());
            }
            Err(error) if !is_disconnected(&error) => {
                return Err(self.fail_own(&mut writer, &error).await);
            }
            Ok(Err(error)) | Err(error) => error,
        };
        let failed = statement_error(session, &error, 0, self.location());
        if !is_disconnected(&error) {
            // The transaction has ended.
            return Err(failed);
        }
        writer.session = None;
        // The server may have committed before the connection was lost. If this read fails too, the next transaction
        // from this position detects the commit.
        match self.read_position(&mut writer, &self.scope.select_final_position).await {
            Ok(position) if position == to && from != to => Ok(()),
            Ok(position) if position != from => Err(TableError::Fenced),
            _ => Err(failed),
        }
    }

    async fn read_note(&self, name: &str) -> Result<Option<Vec<u8>>, TableError> {
        let mut writer = self.writer.lock().await;
        let session = self.session(&mut writer).await?;
        let read = async {
            let select = session.prepare(&self.scope.select_note).await?;
            session.client.query_opt(&select, &[&name]).await?.map(|row| row.try_get(0)).transpose()
        };
        match read.await {
            Ok(value) => Ok(value),
            Err(error) => Err(self.fail_own(&mut writer, &error).await),
        }
    }

    /// Runs `sql` in a transaction of its own, and returns its value.
    async fn run_alone(&self, sql: &str) -> Result<Option<String>, TableError> {
        let mut writer = self.writer.lock().await;
        let session = self.session(&mut writer).await?;
        let value = session.last_value(&format!("{}; {sql}", self.scope.to_write)).await;
        value.map_err(|error| store_error(session, &error, &self.scope.schema, self.location()))
    }

    /// Does what a lock has prevented at the start or what has become necessary since, and looks for changes.
    async fn inspect(&self) -> Result<Option<String>, TableError> {
        // A trigger or a function may write only for some rows.
        self.outside.checked.lock().clear();
        let is_watched = self.run_alone(SELECT_IS_WATCHED).await?.is_some();
        // After a failure, the next call tries again.
        let _ = self.run_alone(&self.scope.add_identities).await;
        self.current.update(self.session(&mut *self.writer.lock().await).await?).await;
        if !is_watched {
            return Ok(None);
        }
        let _ = self.run_alone(ADD_TRIGGERS).await;
        let _ = self.run_alone(NOTE_SHAPES).await;
        match self.run_alone(SELECT_FOREIGN_CHANGE).await? {
            None => self.run_alone(SELECT_OTHER_SHAPE).await,
            change => Ok(change),
        }
    }

    async fn prepare_one(&self, sql: &str) -> Result<(), TableError> {
        let mut writer = self.writer.lock().await;
        let session = self.session(&mut writer).await?;
        let prepared = async {
            session.client.batch_execute(&self.begin_sql).await?;
            session.prepare(sql).await?;
            self.outside.read(session).await?;
            session.client.batch_execute("rollback").await
        };
        let Err(error) = prepared.await else { return Ok(()) };
        let convert = |session: &_| statement_error(session, &error, 0, self.location());
        Err(self.fail(&mut writer, &error, convert).await)
    }

    fn no_transaction(&self) -> TableError {
        TableError::Unavailable(format!("{}: the transaction has ended", self.location()))
    }

    async fn touch(&self) {
        let mut writer = self.writer.lock().await;
        // An open transaction updates `used_at` itself.
        if writer.transaction.is_none()
            && let Ok(session) = self.session(&mut writer).await
        {
            // The next interval retries after a failure.
            let _ = session.client.batch_execute(&self.scope.touch).await;
        }
    }
}

async fn touch_while_used(store: Weak<PostgresTableStore>) {
    loop {
        tokio::time::sleep(TOUCH_INTERVAL).await;
        let Some(store) = store.upgrade() else { return };
        store.touch().await;
    }
}

impl TableStore for PostgresTableStore {
    fn position(&self) -> TableFuture<'_, Result<Offset, TableError>> {
        Box::pin(async {
            let mut writer = self.writer.lock().await;
            self.session(&mut writer).await?;
            match writer.transaction {
                // The transaction has locked the row.
                Some((from, _)) => Ok(from),
                None => self.read_position(&mut writer, &self.scope.select_position).await,
            }
        })
    }

    fn begin(&self, from: Offset, to: Offset) -> TableFuture<'_, Result<(), TableError>> {
        Box::pin(self.begin_at(from, to))
    }

    fn run<'a>(&'a self, statements: &'a [Statement]) -> TableFuture<'a, Result<(), TableError>> {
        Box::pin(self.run_all(statements))
    }

    fn commit(&self) -> TableFuture<'_, Result<(), TableError>> {
        self.commit_with(&[])
    }

    fn keeps_notes(&self) -> bool {
        true
    }

    fn commit_with<'a>(
        &'a self,
        notes: &'a [(&'static str, Vec<u8>)],
    ) -> TableFuture<'a, Result<(), TableError>> {
        Box::pin(self.commit_all(notes))
    }

    fn note(&self, name: &'static str) -> TableFuture<'_, Result<Option<Vec<u8>>, TableError>> {
        Box::pin(self.read_note(name))
    }

    fn foreign_change(&self) -> TableFuture<'_, Result<Option<String>, TableError>> {
        Box::pin(self.inspect())
    }

    fn written_outside(&self) -> Vec<String> {
        self.outside.tables.lock().iter().cloned().collect()
    }

    fn prepare(&self, sql: &'static str) -> TableFuture<'_, Result<(), TableError>> {
        Box::pin(self.prepare_one(sql))
    }

    fn query<'a>(
        &'a self,
        query: &'a TableQuery,
        cancelled: &'a Cancelled,
    ) -> TableFuture<'a, Result<RowSet, TableError>> {
        Box::pin(async {
            let least = Offset(self.seen.load(Ordering::Acquire));
            let run = pin!(query::run(&self.readers, &self.scope, query, least));
            match select(run, pin!(cancelled.wait())).await {
                Either::Left((result, _)) => result,
                Either::Right(_) => {
                    Err(TableError::Unavailable("the query was cancelled".to_owned()))
                }
            }
        })
    }
}

impl fmt::Debug for PostgresTableStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresTableStore")
            .field("schema", &self.scope.schema)
            .field("location", self.location())
            .finish_non_exhaustive()
    }
}
