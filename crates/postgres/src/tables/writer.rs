use std::collections::VecDeque;

use catga_core::{Offset, Statement};
use tokio_postgres::Error;

use crate::session::{SentRequest, Session};
use crate::tables::schema::MOVE_POSITION;
use crate::tables::values::Param;

/// The most pipelined statements in flight.
const SENT_MAX: usize = 1024;

/// Why statements of a transaction have failed.
pub(crate) enum TransactionError {
    /// The statement with this index failed.
    Driver(usize, Error),
    /// The statement with this index has another number of placeholders than values.
    Values(usize),
}

/// Begins a transaction that moves the position. Returns false if the position is not `from`.
pub(crate) async fn begin(session: &mut Session, from: Offset, to: Offset) -> Result<bool, Error> {
    let move_position = session.prepare(MOVE_POSITION).await?;
    let client = &session.client;
    let begin =
        SentRequest::new(client.batch_execute("begin isolation level read committed")).await;
    let (from, to) = (from.0 as i64, to.0 as i64);
    let params: [&(dyn tokio_postgres::types::ToSql + Sync); 2] = [&from, &to];
    let moved = SentRequest::new(client.execute(&move_position, &params)).await;
    begin.answer().await?;
    let moved = moved.answer().await? == 1;
    if !moved {
        client.batch_execute("rollback").await?;
    }
    Ok(moved)
}

/// Runs `statements` in order, pipelined.
pub(crate) async fn run(
    session: &mut Session,
    statements: &[Statement],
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
    let client = &session.client;
    let mut sent = VecDeque::new();
    for (index, (statement, prepared)) in statements.iter().zip(prepared).enumerate() {
        if let Some(first) = index.checked_sub(SENT_MAX) {
            answer(&mut sent, first).await?;
        }
        let call =
            async move { client.execute_raw(&prepared, Param::all(&statement.values)).await };
        sent.push_back(SentRequest::new(call).await);
    }
    for index in statements.len() - sent.len()..statements.len() {
        answer(&mut sent, index).await?;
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
