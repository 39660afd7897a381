//! The task that reads rows and acknowledges them in batches. It polls, since `listen` is silent behind a pooler.

use std::collections::HashMap;
use std::time::Duration;

use catga_broker::{Acknowledge, CommandRow, CommandRows, Unavailable};
use futures_util::StreamExt;
use futures_util::stream::poll_fn;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::last_seen::LastSeen;
use super::table::{Progress, RowId, Table, TakenRow};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The interval once no row has come or gone for [`IDLE_AFTER`]. These polls are most of the transactions of an idle
/// application. A longer interval would leave a saga too little of 100 ms to begin its first step.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(55);
const IDLE_AFTER: Duration = Duration::from_secs(1);

/// How often it reads from the start. Snapshots do not show a row that an operator has given another inbox, and mean
/// nothing after a failover that a pooler hides.
const RESCAN_INTERVAL: Duration = Duration::from_secs(30);

/// The limits of the rows that are delivered and not acknowledged. The last row may exceed the bytes.
const UNACKED_ROWS_MAX: usize = 1024;
const UNACKED_BYTES_MAX: usize = 16 << 20;

/// A recorded row, and the channel that confirms its removal with a receipt.
type Acknowledgement = (TakenRow, oneshot::Sender<Result<u64, Unavailable>>);

pub(super) struct Poller {
    table: Table,
    /// The size of each row that is delivered and not acknowledged.
    unacked: HashMap<Uuid, usize>,
    rows: mpsc::Sender<Result<CommandRow, Unavailable>>,
    last_seen: LastSeen,
    /// Gets each change of `last_seen`.
    reported: watch::Sender<String>,
}

impl Poller {
    /// The task ends with its first error, or when the rows are dropped.
    pub(super) fn start(table: Table, reported: watch::Sender<String>) -> CommandRows {
        let (rows, mut received) = mpsc::channel(UNACKED_ROWS_MAX);
        table.server.clone().thread.spawn(async move {
            // The receiver outlives the error, so that the inbox gets that before any closed channel.
            let (tx, mut rx) = mpsc::channel(UNACKED_ROWS_MAX);
            let mut poller = Self {
                table,
                unacked: HashMap::new(),
                rows,
                last_seen: LastSeen::default(),
                reported,
            };
            if let Err(error) = poller.run(&tx, &mut rx).await {
                let _ = poller.rows.send(Err(error)).await;
            }
        });
        poll_fn(move |cx| received.poll_recv(cx)).boxed()
    }

    async fn run(
        &mut self,
        tx: &mpsc::Sender<Acknowledgement>,
        rx: &mut mpsc::Receiver<Acknowledgement>,
    ) -> Result<(), Unavailable> {
        let mut progress = Progress::START;
        let mut scanned_at = Instant::now();
        let mut active_at = Instant::now();
        while !self.rows.is_closed() {
            if scanned_at.elapsed() >= RESCAN_INTERVAL {
                progress = Progress::START;
                scanned_at = Instant::now();
            }
            let rows = UNACKED_ROWS_MAX - self.unacked.len();
            let bytes = UNACKED_BYTES_MAX.saturating_sub(self.unacked.values().sum());
            if rows > 0 && bytes > 0 {
                for (row, message) in
                    self.table.poll(&mut progress, self.unacked.keys(), (rows, bytes)).await?
                {
                    active_at = Instant::now();
                    self.unacked.insert(row.id, message.body.len());
                    let acknowledge = acknowledge(row, tx.clone());
                    let _ = self.rows.send(Ok(CommandRow { message, acknowledge })).await;
                }
            }
            if let Some(step) = progress.newest_step.take()
                && step != self.last_seen.step
            {
                self.last_seen.step = step;
                self.reported.send_replace(self.last_seen.to_string());
            }
            let is_idle = active_at.elapsed() >= IDLE_AFTER;
            let interval = if is_idle { IDLE_POLL_INTERVAL } else { POLL_INTERVAL };
            // With a backlog there is no room until a row is done.
            let first = if progress.has_backlog() {
                timeout(interval, rx.recv()).await.ok().flatten()
            } else {
                sleep(interval).await;
                None
            };
            let done = first.into_iter().chain(std::iter::from_fn(|| rx.try_recv().ok()));
            let (done, confirmations): (Vec<_>, Vec<_>) = done.unzip();
            if !done.is_empty() {
                active_at = Instant::now();
                let removed = self.table.acknowledge(&done).await;
                if let Ok(receipt @ 1..) = removed {
                    done.iter().for_each(|taken| self.last_seen.acknowledged(taken.row, receipt));
                    self.reported.send_replace(self.last_seen.to_string());
                }
                for (taken, confirmation) in done.iter().zip(confirmations) {
                    self.unacked.remove(&taken.row.id);
                    let _ = confirmation.send(removed.clone());
                }
                removed?;
            }
        }
        Ok(())
    }
}

fn acknowledge(row: RowId, poller: mpsc::Sender<Acknowledgement>) -> Acknowledge {
    Box::new(move |offset, encrypted| {
        Box::pin(async move {
            let (tx, rx) = oneshot::channel();
            let _ = poller.send((TakenRow { row, offset, encrypted }, tx)).await;
            rx.await.unwrap_or_else(|_| Err(Unavailable::new("the connection was lost")))
        })
    })
}
