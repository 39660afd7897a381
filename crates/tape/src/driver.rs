//! The task that reads and writes the tape. It owns the chain and the pipeline, and passes the
//! entries that count to the apply thread.

mod end_check;
mod reading;
mod writing;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::{AppendRejection, LogIndex};
use catga_vocabulary::Fault;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};

use self::end_check::EndCheck;
use self::reading::ReaderState;
use self::writing::{Drain, WriteResult};
use crate::chain::Chain;
use crate::format::bookmark::Bookmark;
use crate::format::record::Point;
use crate::messages::{ApplyBatch, ApplyMessage, Claim, DriverMessage};
use crate::pipeline::Pipeline;
use crate::shared::TapeShared;
use crate::window::Window;

/// How often the driver repeats its steps before it yields to other tasks.
const TURNS_MAX: usize = 8;

pub(crate) struct Driver {
    shared: Arc<TapeShared>,
    commands: mpsc::UnboundedReceiver<DriverMessage>,
    chain: Chain,
    /// Shared only with an `AttachAttempt`, during which the chain does not advance.
    window: Arc<Window>,
    reload_from: Option<Point>,
    reader: ReaderState,
    /// The place of the bookmark.
    resumed_at: u64,
    /// The last place that the reader returned. This node's acknowledged writes advance the chain beyond it.
    read_place: u64,
    /// The end of the tape when the window was last compared with it.
    compared_end: u64,
    /// The failed attempts to attach since a record was read.
    attach_failures: u32,
    /// When the tape was first seen truncated, and its last place. Set only if this node cannot rewrite the lost
    /// records.
    short_since: Option<(Duration, u64)>,
    /// The last entry that was applied or sent to the applier.
    delivered: Option<LogIndex>,
    /// The last entry that an earlier process has applied. The tape must still have it.
    reached: Point,
    /// True once the tape was read up to its end at the start.
    is_ready: bool,
    /// The next batch for the apply thread.
    batch: ApplyBatch,
    pipeline: Pipeline,
    writes: FuturesUnordered<BoxFuture<'static, WriteResult>>,
    drain: Option<Drain>,
    end_check: Option<EndCheck>,
    claim: Option<Claim>,
    write_pause: Option<(Duration, Option<oneshot::Sender<u64>>)>,
    /// The time until which a shutdown waits for the records in flight.
    stop_at: Option<Duration>,
    timer: Option<(Duration, BoxFuture<'static, ()>)>,
}

impl Driver {
    /// A driver that resumes reading at `bookmark`, and delivers the entries after `applied`.
    pub(crate) fn new(
        shared: Arc<TapeShared>,
        commands: mpsc::UnboundedReceiver<DriverMessage>,
        bookmark: &Bookmark,
        applied: Option<LogIndex>,
        reached: Point,
    ) -> Self {
        let mut driver = Self {
            commands,
            chain: Chain::resume(bookmark.cursor.clone()),
            window: Arc::new(Window::new(bookmark.cursor.at, 0)),
            reload_from: None,
            reader: ReaderState::Detached,
            resumed_at: 0,
            read_place: 0,
            compared_end: 0,
            attach_failures: 0,
            short_since: None,
            delivered: applied,
            reached,
            is_ready: false,
            batch: ApplyBatch::default(),
            pipeline: Pipeline::new(shared.address().clone(), shared.tape().properties()),
            writes: FuturesUnordered::new(),
            drain: None,
            end_check: None,
            claim: None,
            write_pause: None,
            stop_at: None,
            timer: None,
            shared,
        };
        driver.resume(bookmark);
        driver
    }

    /// Runs until a shutdown or a failure. Every pending caller is then answered, here or by the apply thread.
    pub(crate) async fn run(mut self) {
        let failure = poll_fn(|cx| self.poll(cx)).await.err();
        if let Some(fault) = &failure {
            tracing::error!(node = %self.shared.name(), %fault, "the log has stopped");
        }
        self.shared.view().has_stopped = true;
        self.flush();
        let why = "the log stopped before the entry counted";
        self.pipeline.clear(true, &AppendRejection::Stopped, why);
        self.commands.close();
        while let Ok(command) = self.commands.try_recv() {
            if let DriverMessage::Append(append) = command {
                append.fail(&AppendRejection::Stopped, why);
            }
        }
        self.send(ApplyMessage::Stop(failure));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        for _ in 0..TURNS_MAX {
            let now = self.shared.host.now();
            self.poll_commands(cx, now)?;
            self.poll_writes(cx, now);
            self.deliver_stored()?;
            let mut is_busy = self.poll_reader(cx, now)?;
            self.flush();
            self.poll_end_check(cx, now);
            is_busy |= self.poll_drain(cx, now);
            is_busy |= self.start_writes(now);
            self.expire(now);
            self.publish_wait(now);
            if self.stop_at.is_some_and(|at| at <= now || !self.pipeline.has_slots()) {
                return Poll::Ready(Ok(()));
            }
            if !self.poll_timer(cx, now) && !is_busy {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn poll_commands(&mut self, cx: &mut Context<'_>, now: Duration) -> Result<(), Fault> {
        while let Poll::Ready(Some(command)) = self.commands.poll_recv(cx) {
            let accepts = self.leads() && self.stop_at.is_none();
            match command {
                DriverMessage::Append(append)
                    if accepts && append.term == self.chain.cursor().term =>
                {
                    self.pipeline.push_append(append)
                }
                DriverMessage::Append(append) if self.stop_at.is_some() => {
                    append.fail(&AppendRejection::Stopped, "");
                }
                DriverMessage::Append(append) => append.fail(&self.not_leader(), ""),
                DriverMessage::Read(read) if accepts => self.pipeline.push_read(read),
                DriverMessage::Barrier if accepts => self.pipeline.request_barrier(),
                DriverMessage::PauseWrites(until, reply) if accepts => {
                    self.write_pause = Some((until, Some(reply)))
                }
                DriverMessage::Claim(claim) if !self.leads() && !self.pipeline.has_slots() => {
                    self.claim = Some(claim);
                }
                DriverMessage::Recheck(why) if self.reader.is_attached() => {
                    self.reattach(why.to_owned());
                }
                DriverMessage::Fail(fault) => return Err(fault),
                DriverMessage::Stop => {
                    self.stop_at.get_or_insert(now + self.shared.options.timing.answer_timeout);
                    let why = "the log stopped before the entry counted";
                    self.pipeline.reject_queued(&AppendRejection::Stopped, why);
                }
                DriverMessage::Read(_)
                | DriverMessage::PauseWrites(..)
                | DriverMessage::Claim(_) => {}
                DriverMessage::Barrier | DriverMessage::Recheck(_) | DriverMessage::Wake => {}
            }
        }
        Ok(())
    }

    fn expire(&mut self, now: Duration) {
        if self.pipeline.deadline().is_some_and(|deadline| deadline <= now) {
            let why = self.shared.obstacle(&self.shared.view());
            self.pipeline.expire(now, &why);
        }
    }

    fn publish_wait(&self, now: Duration) {
        let is_idle = self.pipeline.is_idle() && self.end_check.is_none();
        let is_waiting = !self.reader.is_attached() || !is_idle;
        let mut view = self.shared.view();
        view.waiting_since = is_waiting.then(|| view.waiting_since.unwrap_or(now));
    }

    /// True if the timer has fired. A running timer is replaced only for an earlier deadline, so that a steady load
    /// does not start a timer for each append.
    fn poll_timer(&mut self, cx: &mut Context<'_>, now: Duration) -> bool {
        let write_pause = self.write_pause.as_ref().map(|(until, _)| *until);
        let times = [self.pipeline.deadline(), self.pipeline.retry_at(), write_pause, self.stop_at];
        if let Some(next) = times.into_iter().flatten().filter(|at| *at > now).min()
            && self.timer.as_ref().is_none_or(|(at, _)| next < *at)
        {
            self.timer = Some((next, self.shared.host.sleep(next - now)));
        }
        self.timer.take_if(|(_, sleep)| sleep.as_mut().poll(cx).is_ready()).is_some()
    }

    fn leads(&self) -> bool {
        self.shared.leads_at(self.chain.cursor())
    }

    fn not_leader(&self) -> AppendRejection {
        let leadership = self.shared.leadership_at(self.chain.cursor());
        AppendRejection::NotLeader { term: leadership.term, leader: leadership.leader }
    }

    fn send(&self, work: ApplyMessage) {
        // The apply thread has ended if it failed. It then stops the driver.
        let _ = self.shared.work.send(work);
    }
}
