//! Opens and reopens the connection of an inbox to one queue, table or partition, and decides when an outage is over.
//!
//! Normally an outage ends when the next message is taken. An idle source has no such message, so its outage ends once
//! a new connection has stayed open for a while.

use std::time::Duration;

use catga_broker::Unavailable;
use catga_host::timeout;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;

use super::intake::{Intake, Interruption};
use crate::base::race::race;
use crate::subscribers::bridges::monitor::Lane;
use crate::subscribers::bridges::with_call_timeout;

/// How long a new connection without messages must stay open to end an outage.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// A connection that fails within this time may never have worked. The value is `CALL_TIMEOUT` plus a margin.
const EARLY_FAILURE_MAX: Duration = Duration::from_secs(20);

/// Tracks the successive connections of an inbox to one queue, table or partition. The caller holds the stream of the
/// current connection.
pub(super) struct Connection<'a> {
    intake: &'a Intake<'a>,
    /// Tracks the outages and the backlog across all these connections.
    pub(super) lane: Lane,
    /// When [`open`](Self::open) was last called, by the host's monotonic clock.
    opened_at: Duration,
    /// How long the previous connection lasted, if it failed early; otherwise zero. The next connection may take just
    /// as long to fail, so it must outlast this time before it counts as working.
    early_failure_after: Duration,
}

impl<'a> Connection<'a> {
    /// `partition` is `None` for a queue or a table.
    pub(super) fn new(intake: &'a Intake<'a>, partition: Option<&str>) -> Self {
        let lane = intake.lane(partition);
        Self { intake, lane, opened_at: Duration::ZERO, early_failure_after: Duration::ZERO }
    }

    /// Runs `open`, a call that connects to the source, with the timeout `CALL_TIMEOUT`.
    pub(super) async fn open<T>(
        &mut self,
        open: impl Future<Output = Result<T, Unavailable>>,
    ) -> Result<T, Interruption> {
        let host = self.intake.host();
        self.opened_at = host.now();
        let opened = race(self.intake.stopped(), with_call_timeout(host, open)).await?;
        Ok(opened?)
    }

    /// Waits for the next item of the connection. The end of `items` is a failure.
    pub(super) async fn next<T>(
        &self,
        items: &mut BoxStream<'static, Result<T, Unavailable>>,
    ) -> Result<T, Interruption> {
        let work = &self.lane.work;
        let next_item = async {
            // End the outage if the connection stays open and silent for a while. Silence does not count if the source
            // is known to have a backlog: a working connection would deliver it.
            if work.outage().is_some() && self.lane.behind() == 0 {
                let quiet_period = self.early_failure_after + QUIET_PERIOD;
                match timeout(self.intake.host(), quiet_period, items.next()).await {
                    Ok(item) => return item,
                    Err(_) => work.recovered(),
                }
            }
            items.next().await
        };

        match race(self.intake.stopped(), next_item).await? {
            Some(item) => Ok(item?),
            None => Err(Unavailable::new("the broker has closed the connection").into()),
        }
    }

    /// Reports that the connection has failed with `error`, and waits until the next one may be opened. Fails only if
    /// this node no longer runs the inbox.
    pub(super) async fn back_off(&mut self, error: &Unavailable) -> Result<(), Interruption> {
        let lasted = self.intake.host().now().saturating_sub(self.opened_at);
        self.early_failure_after = if lasted < EARLY_FAILURE_MAX { lasted } else { Duration::ZERO };
        self.intake.back_off(&self.lane.work, error).await
    }
}
