use std::time::Duration;

use catga_broker::Unavailable;
use catga_core::Fault;
use catga_host::timeout;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;

use super::monitor::Lane;
use super::{Intake, with_call_timeout};
use crate::base::race::race;

/// How long a new connection without messages must stay open to end an outage.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// The longest time in which a connection that never worked is expected to fail: the timeout of a call, and a margin.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Why reading from a queue or a partition stopped.
pub(crate) enum Interruption {
    Stopped,
    /// The source is reopened after a backoff.
    Failed(Unavailable),
}

/// The connections of an inbox to one queue or partition, one after the other.
pub(super) struct Connection<'a> {
    pub(super) intake: &'a Intake<'a>,
    pub(super) lane: Lane,
    opened_at: Duration,
    /// How long the former connection lasted, if it failed early. The next one may fail as late.
    silence: Duration,
}

impl<'a> Connection<'a> {
    /// `partition` is none for a queue.
    pub(super) fn new(intake: &'a Intake<'a>, partition: Option<&str>) -> Self {
        let lane = intake.lane(partition);
        Self { intake, lane, opened_at: Duration::ZERO, silence: Duration::ZERO }
    }

    pub(super) async fn open<T>(
        &mut self,
        open: impl Future<Output = Result<T, Unavailable>>,
    ) -> Result<T, Interruption> {
        self.opened_at = self.intake.host().now();
        Ok(race(self.intake.stopped(), with_call_timeout(self.intake.host(), open)).await??)
    }

    /// Waits for the next item. Silence ends an outage only if no message is known to wait.
    pub(super) async fn next<T>(
        &self,
        items: &mut BoxStream<'static, Result<T, Unavailable>>,
    ) -> Result<T, Interruption> {
        let work = &self.lane.work;
        let next = async {
            if work.outage().is_some() && self.lane.behind() == 0 {
                match timeout(self.intake.host(), self.silence + QUIET_PERIOD, items.next()).await {
                    Ok(next) => return next,
                    Err(_) => work.recovered(),
                }
            }
            items.next().await
        };
        let closed = || Err(Unavailable::new("the broker has closed the connection"));
        Ok(race(self.intake.stopped(), next).await?.unwrap_or_else(closed)?)
    }

    /// Reports the end of a connection, and waits until the next one may be opened.
    pub(super) async fn failed(&mut self, error: &Unavailable) -> Result<(), Interruption> {
        let lasted = self.intake.host().now().saturating_sub(self.opened_at);
        self.silence = if lasted < SILENCE_MAX { lasted } else { Duration::ZERO };
        self.intake.wait_after(&self.lane.work, error).await
    }
}

impl From<Unavailable> for Interruption {
    fn from(error: Unavailable) -> Self {
        Self::Failed(error)
    }
}

impl From<Fault> for Interruption {
    fn from(fault: Fault) -> Self {
        Self::Failed(Unavailable::new(fault))
    }
}
