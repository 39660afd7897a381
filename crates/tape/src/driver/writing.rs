//! The driver's writes.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use catga_host::BoxFuture;
use futures_util::StreamExt;

use super::Driver;
use crate::open::LIMIT_BYTES_MIN;
use crate::pipeline::WriteCall;
use crate::{StoreError, WriteError};

/// The wait for the end of the tape, after records were abandoned.
pub(super) enum Drain {
    Asking(BoxFuture<'static, u64>),
    Reading(u64),
}

/// The result of a [`WriteCall`].
pub(super) struct WriteResult {
    number: u64,
    first: u64,
    result: Result<(), WriteError>,
}

impl Driver {
    pub(super) fn poll_writes(&mut self, cx: &mut Context<'_>, now: Duration) {
        while let Poll::Ready(Some(written)) = self.writes.poll_next_unpin(cx) {
            let WriteResult { number, first, result } = written;
            if let Err(WriteError::Rejected(StoreError::Full(why) | StoreError::Unusable(why))) =
                &result
            {
                self.shared.view().note_rejection(first, why);
                self.update_record_limit();
            }
            self.pipeline.written(number, &result, now);
            let Err(error) = result else { continue };
            tracing::debug!(node = %self.shared.name(), %error, "a write failed");
            if error != WriteError::Taken {
                self.shared.view().error = Some(error.to_string());
            }
            if !self.leads() {
                // A claim is not retried, since its reason may no longer hold. The failed write may still count.
                self.pipeline.clear(true, &self.not_leader(), "");
            }
        }
    }

    /// Sends all writes that are due, or a check of the end. True if there were any.
    pub(super) fn start_writes(&mut self, now: Duration) -> bool {
        self.write_pause.take_if(|(until, _)| *until <= now);
        if !self.reader.is_attached() {
            self.claim = None;
            return false;
        }
        self.start_claim();
        if let Some((_, reply)) = &mut self.write_pause
            && let Some(reply) = reply.take_if(|_| !self.pipeline.has_slots())
        {
            // The caller may have been dropped.
            let _ = reply.send(self.chain.place());
        }
        let may_build = self.leads() && self.write_pause.is_none() && self.has_room();
        let has_started_check = may_build && self.start_end_check();
        // Reads that arrive during a check wait for the next one, and get no barrier.
        let may_build = may_build && (self.end_check.is_none() || self.pipeline.has_entries());
        if !self.pipeline.is_idle() {
            self.update_record_limit();
        }
        let before = self.writes.len();
        while let Some(write) = self.pipeline.next_write(self.chain.cursor(), may_build, now) {
            let WriteCall { number, first, records } = write;
            let written = self.shared.tape().write(first, records);
            self.writes.push(Box::pin(async move {
                WriteResult { number, first, result: written.await }
            }));
        }
        has_started_check || self.writes.len() > before
    }

    /// Follows the limit of the server, which an operator may change at any time.
    fn update_record_limit(&mut self) {
        let limit = self.shared.tape().properties().record_bytes_max;
        self.pipeline.set_record_bytes_max(limit.max(LIMIT_BYTES_MIN));
    }

    /// Builds the claim record once the node has read far enough. Drops a claim that has counted, failed or become
    /// obsolete.
    fn start_claim(&mut self) {
        let Some(claim) = &mut self.claim else { return };
        if self.pipeline.has_slots() {
            return;
        }
        let cursor = self.chain.cursor();
        let is_alive = claim.last_counted.is_some_and(|last| last != cursor.last_counted);
        if claim.term != cursor.term || is_alive || self.stop_at.is_some() {
            self.claim = None;
        } else if cursor.at.place >= claim.end {
            self.pipeline.push_claim(cursor, claim.reason);
            // No term matches, so the claim ends with its record.
            claim.term = u64::MAX;
        }
    }

    /// True if the drain has finished, so that the pipeline builds records again.
    pub(super) fn poll_drain(&mut self, cx: &mut Context<'_>, now: Duration) -> bool {
        if !self.pipeline.needs_end(now) {
            self.drain = None;
            return false;
        }
        let shared = &self.shared;
        let drain = self.drain.get_or_insert_with(|| {
            let shared = Arc::clone(shared);
            Drain::Asking(Box::pin(async move {
                loop {
                    match shared.tape().ends().await {
                        Ok(ends) => return ends.last,
                        Err(error) => shared.view().error = Some(error.to_string()),
                    }
                    shared.host.sleep(shared.options.timing.heartbeat_interval).await;
                }
            }))
        });
        if let Drain::Asking(end) = drain
            && let Poll::Ready(end) = end.as_mut().poll(cx)
        {
            shared.tape().announce(end);
            *drain = Drain::Reading(end);
        }
        let is_drained = matches!(drain, Drain::Reading(end) if *end <= self.chain.place());
        if is_drained {
            self.drain = None;
            self.pipeline.drained();
        }
        is_drained
    }
}
