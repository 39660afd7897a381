use std::collections::VecDeque;
use std::time::{Duration, Instant};

use catga_vocabulary::{Offset, Statement};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Error};

use crate::session::{SentRequest, Session};
use crate::tables::block::Block;
use crate::tables::schema::{Scope, WRITE_NOTE};
use crate::tables::values::Param;

/// The most pipelined statements in flight.
const SENT_MAX: usize = 1024;

/// The time without blocks after one has failed although its statements work, such as one with `returning`. Each
/// failure is a line in the server's log.
const BLOCK_PAUSE: Duration = Duration::from_secs(60);

/// Why statements of a transaction have failed.
pub(crate) enum TransactionError {
    /// The statement with this index failed.
    Driver(usize, Error),
    /// A block or a check has ended the transaction. No statement is known to be at fault.
    Block(Error),
    /// The statement with this index has another number of placeholders than values.
    Values(usize),
}

/// The SQL that begins a transaction whose statements fail after `timeout`. A wait for a lock ends earlier and with
/// another error, since the statement is not at fault.
pub(crate) fn begin_sql(scope: &Scope, timeout: Duration) -> String {
    let ms = timeout.as_millis().clamp(2, i32::MAX as u128);
    format!(
        "begin isolation level read committed; set local statement_timeout = {ms}; set local lock_timeout = {}; {}",
        ms / 2,
        scope.to_write
    )
}

/// Begins a transaction with `sql`, and moves the position. Returns false if the position is not `from`.
pub(crate) async fn begin(
    session: &mut Session,
    scope: &Scope,
    sql: &str,
    from: Offset,
    to: Offset,
) -> Result<bool, Error> {
    let move_position = session.prepare(&scope.move_position).await?;
    let client = &session.client;
    let begin = SentRequest::new(client.batch_execute(sql)).await;
    let from = from.0 as i64;
    let to = to.0 as i64;
    let params: [&(dyn ToSql + Sync); 2] = [&from, &to];
    let moved = SentRequest::new(client.execute(&move_position, &params)).await;
    begin.answer().await?;
    let moved = moved.answer().await? == 1;
    if !moved {
        client.batch_execute("rollback").await?;
    }
    Ok(moved)
}

/// Writes `notes` and commits, in one round trip. The outer error comes from a note, and the inner error from the
/// commit.
pub(crate) async fn commit(
    session: &mut Session,
    notes: &[(&str, Vec<u8>)],
) -> Result<Result<(), Error>, Error> {
    let write = &session.prepare(WRITE_NOTE).await?;
    let client = &session.client;
    let mut sent = Vec::new();
    for (name, value) in notes {
        sent.push(
            SentRequest::new(async move { client.execute(write, &[name, value]).await }).await,
        );
    }
    let commit = SentRequest::new(client.batch_execute("commit")).await;
    for note in sent {
        note.answer().await?;
    }
    Ok(commit.answer().await)
}

/// Runs `statements` in order. Each may take `timeout`. `answered` is set at each answer, when the next one begins.
pub(crate) async fn run(
    session: &mut Session,
    statements: &[Statement],
    timeout: Duration,
    answered: &mut Instant,
) -> Result<(), TransactionError> {
    let mut prepared = Vec::with_capacity(statements.len());
    for (index, statement) in statements.iter().enumerate() {
        let found = session.prepare(statement.sql).await;
        let found = found.map_err(|error| TransactionError::Driver(index, error))?;
        if found.params().len() != statement.values.len() {
            return Err(TransactionError::Values(index));
        }
        prepared.push(found);
    }
    let may_try = session.no_block_until.is_none_or(|until| until <= Instant::now());
    let Some(block) = may_try.then(|| Block::of(statements, &prepared)).flatten() else {
        return run_each(&session.client, statements, prepared, answered).await;
    };
    if !block.run(&session.client, timeout).await.map_err(TransactionError::Block)? {
        run_each(&session.client, statements, prepared, answered).await?;
        session.no_block_until = Some(Instant::now() + BLOCK_PAUSE);
    }
    Ok(())
}

/// Sends each statement as a request of its own, pipelined.
async fn run_each(
    client: &Client,
    statements: &[Statement],
    prepared: Vec<tokio_postgres::Statement>,
    answered: &mut Instant,
) -> Result<(), TransactionError> {
    *answered = Instant::now();
    let mut sent = VecDeque::new();
    for (index, (statement, prepared)) in statements.iter().zip(prepared).enumerate() {
        if let Some(first) = index.checked_sub(SENT_MAX) {
            answer(&mut sent, first).await?;
            *answered = Instant::now();
        }
        let call =
            async move { client.execute_raw(&prepared, Param::of_fold(&statement.values)).await };
        sent.push_back(SentRequest::new(call).await);
    }
    for index in statements.len() - sent.len()..statements.len() {
        answer(&mut sent, index).await?;
        *answered = Instant::now();
    }
    Ok(())
}

/// Waits for the first statement that was `sent`, which has this index.
async fn answer<F: Future<Output = Result<u64, Error>>>(
    sent: &mut VecDeque<SentRequest<F>>,
    index: usize,
) -> Result<(), TransactionError> {
    match sent.pop_front() {
        Some(first) => {
            first.answer().await.map(drop).map_err(|error| TransactionError::Driver(index, error))
        }
        None => Ok(()),
    }
}
