//! The transactions that jobs cost while they wait behind an open circuit breaker for half an hour of virtual time.
//!
//! The count begins before the jobs are sent. The run fails unless each job runs exactly once after the outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catga::prelude::*;
use catga_virtual_host::VirtualHost;
use harness::{Figures, Goal, Options, Report, Row};

const SUBJECT: &str = "catga";

const JOBS_PER_TRANSACTION: u64 = 100;
const OUTAGE: Duration = Duration::from_mins(30);

/// The next probe comes within a minute.
const RECOVERY: Duration = Duration::from_mins(2);

const GOAL_PER_JOB: f64 = 2.0;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "newsletter.begin")]
struct Newsletter {
    readers: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.send")]
struct Mail {}

#[derive(Default)]
struct MailServer {
    is_up: AtomicBool,
    sent: AtomicU64,
}

impl MailServer {
    fn deliver(&self) -> std::io::Result<()> {
        if !self.is_up.load(Relaxed) {
            return Err(std::io::ErrorKind::ConnectionRefused.into());
        }
        self.sent.fetch_add(1, Relaxed);
        Ok(())
    }
}

struct Shop {
    policy: Outside<std::io::Error>,
    server: Arc<MailServer>,
}

#[service]
impl Shop {
    async fn newsletter(&self, cmd: Newsletter, tx: &mut Tx) -> Answer<()> {
        for _ in 0..cmd.readers {
            tx.send(Mail {});
        }
        Ok(())
    }

    async fn mail(&self, _cmd: Mail) -> Answer<()> {
        Ok(self.policy.call(|| std::future::ready(self.server.deliver())).await?)
    }
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let jobs = options.size.unwrap_or(options.pick(10_000, 100_000));
    let transactions = catga_virtual_host::run(1, async |host| count(host, jobs).await)?;

    let case = "open-breaker";
    let figures = Figures { transactions: Some(transactions), ..Figures::default() };
    let rows = vec![Row::single(case, SUBJECT, figures)];
    let limit = GOAL_PER_JOB * jobs as f64;
    let goals = vec![Goal::at_most(case, SUBJECT, "transactions", transactions as f64, limit)];
    let notes = vec![format!("{jobs} jobs. One transaction sends {JOBS_PER_TRANSACTION}.")];
    Report { bench: "waiting", payload_bytes: None, rows, goals, notes }.publish()
}

/// Returns the number of transactions from the first job until the end of the outage.
async fn count(host: Arc<VirtualHost>, jobs: u64) -> Result<u64> {
    let mail_server = Arc::<MailServer>::default();
    let server = Arc::clone(&mail_server);
    let builder = Catga::builder().host(host.clone()).service(move |wiring| Shop {
        policy: wiring.outside("mail").breaker(|_: &std::io::Error| true),
        server,
    });
    let node = Box::pin(builder.start()).await.context("cannot start the node")?;

    let began_at = node.position().offset.0;
    for first in (0..jobs).step_by(JOBS_PER_TRANSACTION as usize) {
        node.send(Newsletter { readers: JOBS_PER_TRANSACTION.min(jobs - first) }).await?;
    }
    host.advance(OUTAGE).await;
    let transactions = node.position().offset.0 - began_at;

    mail_server.is_up.store(true, Relaxed);
    host.advance(RECOVERY).await;
    let sent = mail_server.sent.load(Relaxed);
    ensure!(sent == jobs, "{sent} mails were sent for {jobs} jobs");
    node.shutdown().await;
    Ok(transactions)
}
