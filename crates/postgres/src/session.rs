use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use futures_util::future::{MaybeDone, maybe_done};
use tokio_postgres::{Client, Error, Statement};

use crate::reason::reason;

/// The most statements that a connection keeps prepared.
const STATEMENTS_MAX: usize = 256;

/// An open connection with its prepared statements.
pub(crate) struct Session {
    pub(crate) client: Client,
    /// Why the connection has ended.
    end: Arc<OnceLock<String>>,
    statements: HashMap<Box<str>, Statement>,
}

impl Session {
    pub(crate) fn new(client: Client, end: Arc<OnceLock<String>>) -> Self {
        Self { client, end, statements: HashMap::new() }
    }

    /// Returns the prepared statement `sql`, and prepares it if necessary.
    pub(crate) async fn prepare(&mut self, sql: &str) -> Result<Statement, Error> {
        if let Some(statement) = self.statements.get(sql) {
            return Ok(statement.clone());
        }
        let statement = self.client.prepare(sql).await?;
        if self.statements.len() == STATEMENTS_MAX {
            self.forget_statements();
        }
        self.statements.insert(sql.into(), statement.clone());
        Ok(statement)
    }

    /// Clears the cache of prepared statements, such as after an error that a stale one may have caused.
    pub(crate) fn forget_statements(&mut self) {
        self.statements.clear();
    }

    /// Describes `error`. Adds the cause of a lost connection, which the driver omits.
    pub(crate) fn reason(&self, error: &Error) -> String {
        match self.end.get() {
            Some(end) if error.is_closed() => format!("the connection was lost: {end}"),
            _ => reason(error),
        }
    }
}

/// A pipelined request that was sent. Consecutive requests share one round trip.
pub(crate) struct SentRequest<F: Future>(Pin<Box<MaybeDone<F>>>);

impl<F: Future> SentRequest<F> {
    /// Polls `call` once, which makes the driver send the request unless it must prepare a statement first.
    pub(crate) async fn new(call: F) -> Self {
        let mut call = Box::pin(maybe_done(call));
        poll_fn(|cx| {
            let _ = call.as_mut().poll(cx);
            Poll::Ready(())
        })
        .await;
        Self(call)
    }

    /// Waits for the answer.
    pub(crate) async fn answer(mut self) -> F::Output {
        self.0.as_mut().await;
        self.0.as_mut().take_output().expect("the call is done, and its output was not taken")
    }
}
