//! The load on the accounts, and the check that the journals have what was acknowledged.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga::applications::Shards;
use catga::errors::Outcome;
use catga::prelude::*;
use harness::{Figures, Recorder, SharedLatency};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::accounts::{self, Credit, SHARDS, Totals, Transfer};
use super::application::Application;

const ACCOUNTS: u64 = 10_000;
const NOTE_BYTES: usize = 200;

/// The pause after a failed call, and between two reads of the totals.
const PAUSE: Duration = Duration::from_millis(50);

/// How long postponed transfers may take to end.
const SETTLING_MAX: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// A credit to one account.
    Commands,
    /// A saga between two accounts.
    Transfers,
}

/// How a customer chooses accounts.
#[derive(Clone, Copy)]
pub(crate) enum Choice {
    Random,
    /// Always of the same shard. Otherwise all customers would soon wait for the one disk that pauses.
    OfOneShard,
    /// This many calls go to each shard in turn, so that it is as busy as one application.
    ShardsInTurn(u64),
    /// At random. A call that needs this shard is sent, but neither awaited nor measured.
    NotAwaiting(usize),
}

#[derive(Clone, Copy)]
pub(crate) enum Until {
    Calls(u64),
    Elapsed(Duration),
}

/// Callers that share a client. Each waits for its answer before its next call.
pub(crate) struct Customers {
    client: Node,
    work: Work,
    choice: Choice,
    shards: Shards,
    begun: AtomicU64,
    acknowledged: AtomicU64,
    in_doubt: AtomicU64,
    not_executed: AtomicU64,
    /// Measured calls that have failed.
    failed: AtomicU64,
}

impl Customers {
    pub(crate) async fn of(
        application: &Application,
        work: Work,
        choice: Choice,
    ) -> Result<Arc<Self>> {
        let (client, shards) =
            (application.client(application.over_nats()).await?, accounts::shards());
        let (begun, acknowledged, in_doubt, not_executed, failed) = Default::default();
        Ok(Arc::new(Self {
            client,
            work,
            choice,
            shards,
            begun,
            acknowledged,
            in_doubt,
            not_executed,
            failed,
        }))
    }

    /// Runs `count` customers. The `events` of the result are their replies.
    pub(crate) async fn run(self: &Arc<Self>, count: usize, until: Until) -> Result<Figures> {
        let (latency, mut customers, start) =
            (SharedLatency::new(), JoinSet::new(), Instant::now());
        for number in 0..count {
            customers.spawn(self.clone().customer(number, start, until, latency.recorder()));
        }
        customers.join_all().await;
        let took = if let Until::Elapsed(time) = until { time } else { start.elapsed() };
        let latency = latency.take();
        ensure!(latency.len() > 0, "no call was answered in time");
        Ok(Figures {
            events: Some(latency.len()),
            failed: Some(self.failed.swap(0, Relaxed)),
            p999_us: None,
            ..Figures::of(latency.len(), took.as_secs_f64(), &latency)
        })
    }

    /// Waits until all calls and transfers have ended, compares the journals with the answers, and stops the client.
    pub(crate) async fn audit(&self, application: &Application) -> Result<()> {
        let start = Instant::now();
        loop {
            let least = self.acknowledged.load(Relaxed);
            let most = least + self.in_doubt.load(Relaxed);
            let open = self.begun.load(Relaxed) - most - self.not_executed.load(Relaxed);
            // A shard that has just returned may not answer yet.
            let totals = application.totals(&self.client).await;
            if let Ok(Totals { credits, debits }) = totals
                && open == 0
                && (self.work == Work::Commands || credits == debits)
            {
                let is_right = (least..=most).contains(&credits);
                ensure!(is_right, "the journals have {credits} credits, not {least} to {most}");
                self.client.shutdown().await;
                return Ok(());
            }
            let is_in_time = start.elapsed() < SETTLING_MAX;
            ensure!(is_in_time, "{open} calls are open, and the journals have {totals:?}");
            sleep(PAUSE).await;
        }
    }

    async fn customer(
        self: Arc<Self>,
        number: usize,
        start: Instant,
        until: Until,
        mut latency: Recorder,
    ) {
        let is_late = || matches!(until, Until::Elapsed(time) if start.elapsed() > time);
        let is_done = || matches!(until, Until::Calls(calls) if self.begun.load(Relaxed) >= calls);
        while !is_late() && !is_done() {
            let call = self.begun.fetch_add(1, Relaxed);
            let to = self.account(number, call);
            let from = if self.work == Work::Transfers { self.account(number, call) } else { to };
            if let Choice::NotAwaiting(shard) = self.choice
                && [from, to].iter().any(|account| self.shards.number_of(account) == Some(shard))
            {
                tokio::spawn(self.clone().call(from, to));
                continue;
            }
            let began = Instant::now();
            if !self.clone().call(from, to).await {
                self.failed.fetch_add(1, Relaxed);
                sleep(PAUSE).await;
            } else if !is_late() {
                latency.record(began.elapsed());
            }
        }
    }

    fn account(&self, customer: usize, call: u64) -> u64 {
        let shard = match self.choice {
            Choice::OfOneShard => Some(customer % SHARDS),
            Choice::ShardsInTurn(calls) => Some((call / calls) as usize % SHARDS),
            Choice::Random | Choice::NotAwaiting(_) => None,
        };
        loop {
            let account = fastrand::u64(..ACCOUNTS);
            if shard.is_none() || self.shards.number_of(&account) == shard {
                return account;
            }
        }
    }

    /// Returns true if the call is acknowledged.
    async fn call(self: Arc<Self>, from: u64, to: u64) -> bool {
        let note = std::iter::repeat_with(fastrand::alphanumeric).take(NOTE_BYTES).collect();
        let answer = match self.work {
            Work::Commands => self.client.send(Credit { account: to, note }).await,
            Work::Transfers => self.client.send(Transfer { from, to, note }).await,
        };
        let outcome = answer.map_err(|failure| failure.into_fault().outcome());
        let count = match outcome {
            Ok(()) => &self.acknowledged,
            Err(Outcome::NotExecuted) => &self.not_executed,
            Err(_) => &self.in_doubt,
        };
        count.fetch_add(1, Relaxed);
        outcome.is_ok()
    }
}
