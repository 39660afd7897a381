//! Creates the [`Recorder`] when this node becomes a subscriber's *owner* (the node that delivers its events): reads
//! the subscriber's progress, and adapts it to the running release.
//!
//! The last owner may have run another release, in which the subscriber took other events or had other names.

use catga_vocabulary::{FaultCode, Offset};

use super::Recorder;
use crate::base::race::race;
use crate::command::lineage::Lineage;
use crate::subscribers::SIGNALLED;
use crate::subscribers::cursors::progress::{SubscriberProgress, read_progress};
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::renames::event_names::EventNames;
use crate::subscribers::renames::past_cursors::PastCursors;

impl<'o> Recorder<'o> {
    /// Reads the progress of the subscriber. If it has no cursor yet, records the first one. A subscriber with
    /// `from = "now"` then begins after `head_at_start`, the head of the journal when this node started.
    pub(crate) async fn acquire(
        owner: &'o Owner,
        head_at_start: Offset,
    ) -> Result<Self, StopReason> {
        let Owner { subscription, commands, work, .. } = owner;
        let journal = &*commands.node.journal;

        // This node first applies everything that was acknowledged, which includes the last cursor of the former owner.
        let head = race(owner.stopped(), Box::pin(commands.node.linearizable_head())).await??;
        let is_open = race(owner.stopped(), journal.applied().reach(head.offset)).await?;
        if !is_open {
            return Err(StopReason::JournalClosed);
        }

        // Read the lineage (the list of the journal's restores) again. The copy from the node's start may lack a
        // restore, if this node joined the cluster before that restore was recorded.
        let lineage = Lineage::read(journal).await?;
        *subscription.lineage.lock() = lineage;

        let recorded = loop {
            match read_progress(journal, subscription.name).await {
                // The records are unreadable, perhaps because their version is unknown. Pause, and read them again when
                // an operator resumes the subscriber.
                Err(fault) if fault.code() == FaultCode::Unreadable => {
                    // The node's start waits for this signal. Give it now, so that the pause does not block the start.
                    subscription.cursor_recorded.advance(SIGNALLED);
                    let why = fault.message().to_owned();
                    race(owner.stopped(), subscription.pause(work, why)).await?;
                }
                read => break read?,
            }
        };
        let fence = recorded.as_ref().map(|recorded| recorded.cursor_at);
        let is_first_owner = fence.is_none();
        let progress = recorded.map(|recorded| recorded.progress).unwrap_or_else(|| {
            SubscriberProgress::beginning(subscription.beginning(head_at_start).upto)
        });

        let mut recorder = Self {
            owner,
            recorded_upto: progress.cursor.upto,
            progress,
            names: EventNames::of(subscription),
            past: PastCursors::default(),
            keys: RecordKeys::of(subscription.name),
            idle_until: head.offset,
            fence,
            unrecorded_events: 0,
            record_at: None,
        };

        // Load the cursors of the methods' `past_name`s.
        let stored_names = EventNames::read(journal, subscription.name).await?;
        if let Some(join) = subscription.methods().iter().find_map(|method| method.join) {
            join(&mut recorder, &stored_names).await?;
        }
        // If this release no longer takes some type of event, the events of that type up to `head` are still owed to
        // the subscriber. Keep those types, so that the events are not skipped unnoticed.
        if !is_first_owner {
            recorder.names.inherit(&stored_names, head.offset);
        }

        if is_first_owner || recorder.names != stored_names || recorder.past.count() > 0 {
            let writes = recorder.names.writes(subscription.name);
            match recorder.record_with(writes, recorder.progress.clone()).await {
                Err(StopReason::Fenced) if is_first_owner => {
                    return Err(StopReason::BegunElsewhere);
                }
                recorded => recorded?,
            }
        }
        Ok(recorder)
    }
}
