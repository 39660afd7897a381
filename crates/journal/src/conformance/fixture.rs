use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{Host, timeout};
use catga_vocabulary::Offset;

use super::ledger::{AppendResult, Ledger};
use super::{LogHarness, Recorder, Violation};
use crate::{AppendError, Log, LogIndex, Watermark};

/// A harness, with the state of a running check.
pub(super) struct Fixture<H: LogHarness> {
    pub(super) harness: H,
    pub(super) recorder: Recorder,
    pub(super) ledger: Ledger,
    pub(super) host: Arc<dyn Host>,
    /// The number of crashes by node, so that calls do not wait for a crashed node.
    crashes: Vec<Arc<Watermark>>,
}

/// A client of the log of a running node.
pub(super) struct Client<L> {
    log: Arc<L>,
    host: Arc<dyn Host>,
    ledger: Ledger,
    patience: Duration,
    crashes: Arc<Watermark>,
    crashes_at_start: Offset,
    node: usize,
}

impl<H: LogHarness> Fixture<H> {
    /// Opens the harness and waits until an entry is acknowledged.
    pub(super) async fn open(mut harness: H) -> Result<Self, Violation> {
        let recorder = Recorder::default();
        harness.open(&recorder).await;
        let crashes = (0..harness.nodes()).map(|_| Arc::default()).collect();
        let fixture =
            Self { host: harness.host(), harness, recorder, ledger: Ledger::default(), crashes };
        fixture.acknowledge().await?;
        Ok(fixture)
    }

    pub(super) fn nodes(&self) -> usize {
        self.harness.nodes()
    }

    /// A client of `node`; none while it is crashed.
    pub(super) fn client(&self, node: usize) -> Option<Client<H::Log>> {
        Some(Client {
            log: self.harness.log(node)?,
            host: Arc::clone(&self.host),
            ledger: self.ledger.clone(),
            patience: self.harness.patience(),
            crashes: Arc::clone(&self.crashes[node]),
            crashes_at_start: self.crashes[node].get(),
            node,
        })
    }

    pub(super) async fn leader(&self) -> Result<usize, Violation> {
        self.until(3, "a node leads", || self.harness.leader().is_some()).await?;
        let leader = self.harness.leader();
        leader.ok_or_else(|| Violation::new(3, "no node stays leader"))
    }

    /// Appends new entries at the leader until one is acknowledged.
    pub(super) async fn acknowledge(&self) -> Result<(Bytes, LogIndex), Violation> {
        // Twice the time limit, since an append to a lost leader may take all of it to end in
        // doubt.
        let deadline = self.host.now() + 2 * self.harness.patience();
        while self.host.now() < deadline {
            if let Some(leader) = self.harness.leader()
                && let Some(client) = self.client(leader)
            {
                let entry = self.ledger.entry(16);
                if let AppendResult::Acknowledged(index) = client.append(&entry).await? {
                    return Ok((entry, index));
                }
            }
            self.host.sleep(PAUSE).await;
        }
        Err(Violation::new(3, "no entry was acknowledged within the time limit"))
    }

    pub(super) async fn acknowledge_many(&self, count: usize) -> Result<(), Violation> {
        for _ in 0..count {
            self.acknowledge().await?;
        }
        Ok(())
    }

    pub(super) async fn crash(&mut self, node: usize) {
        self.harness.crash(node).await;
        let crashes = &self.crashes[node];
        crashes.advance(crashes.get().next());
    }

    pub(super) async fn restart(&mut self, node: usize) {
        self.harness.restart(node, &self.recorder).await;
    }

    /// Waits until every node has all entries acknowledged so far.
    pub(super) async fn caught_up(&self) -> Result<(), Violation> {
        let (last, _) = self.acknowledge().await?;
        for node in 0..self.nodes() {
            self.until(3, &format!("node {node} holds what was acknowledged"), || {
                self.recorder.holds(node, &last)
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until all nodes have caught up, and compares their entries with the results that
    /// clients saw.
    pub(super) async fn judge(&mut self) -> Result<(), Violation> {
        self.caught_up().await?;
        self.ledger.judge(&self.recorder, self.nodes())
    }

    /// Waits until `condition` holds; a timeout violates rule `guarantee`.
    pub(super) async fn until(
        &self,
        guarantee: u8,
        what: &str,
        condition: impl Fn() -> bool,
    ) -> Result<(), Violation> {
        let deadline = self.host.now() + self.harness.patience();
        while !condition() {
            if self.host.now() >= deadline {
                let what = format!("not within the time limit: {what}");
                return Err(Violation::new(guarantee, what));
            }
            self.host.sleep(PAUSE).await;
        }
        Ok(())
    }
}

/// The interval for polling a condition.
pub(super) const PAUSE: Duration = Duration::from_millis(1);

impl<L: Log> Client<L> {
    pub(super) fn node(&self) -> usize {
        self.node
    }

    /// Appends `entry` and records the result.
    ///
    /// # Errors
    /// When a running node does not complete the append in bounded time.
    pub(super) async fn append(&self, entry: &Bytes) -> Result<AppendResult, Violation> {
        let answer = match self.unless_crashed(self.log.append(entry.clone())).await {
            Some(Ok(Ok(index))) => AppendResult::Acknowledged(index),
            Some(Ok(Err(AppendError::Refused(_)))) => AppendResult::Rejected,
            Some(Ok(Err(AppendError::InDoubt(_)))) | None => AppendResult::Unknown,
            Some(Err(Elapsed)) => {
                let what = format!("node {} does not complete an append", self.node);
                return Err(Violation::new(5, what));
            }
        };
        self.ledger.answered(entry, answer);
        Ok(answer)
    }

    /// Requests a read index, and compares it with the entries acknowledged before; none if the
    /// node could not confirm one.
    ///
    /// # Errors
    /// When it is too low, or a running node does not answer in bounded time.
    pub(super) async fn read_index(&self) -> Result<Option<LogIndex>, Violation> {
        let acknowledged = self.ledger.highest();
        match self.unless_crashed(self.log.read_index()).await {
            Some(Ok(Ok(index))) if index >= acknowledged => Ok(Some(index)),
            Some(Ok(Ok(index))) => {
                let node = self.node;
                let what = format!(
                    "node {node} returned {index:?} after {acknowledged:?} was acknowledged"
                );
                Err(Violation::new(7, what))
            }
            Some(Ok(Err(_))) | None => Ok(None),
            Some(Err(Elapsed)) => {
                let what = format!("node {} does not return a read index", self.node);
                Err(Violation::new(7, what))
            }
        }
    }

    /// The result of `answer`; none if the node crashes first.
    async fn unless_crashed<T>(
        &self,
        answer: impl Future<Output = T>,
    ) -> Option<Result<T, Elapsed>> {
        let mut crash = pin!(self.crashes.reach(self.crashes_at_start.next()));
        let mut answer = pin!(timeout(&*self.host, self.patience, answer));
        poll_fn(|cx| {
            if let Poll::Ready(answer) = answer.as_mut().poll(cx) {
                return Poll::Ready(Some(answer.map_err(|_| Elapsed)));
            }
            crash.as_mut().poll(cx).map(|_| None)
        })
        .await
    }
}

/// The time limit was exceeded.
struct Elapsed;
