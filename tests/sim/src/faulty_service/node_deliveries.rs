use std::collections::BTreeSet;

use catga::Position;
use catga::prelude::*;

use super::Trigger;

/// The subscriber with `each = "node"` that begins at the start of the journal.
pub const FROM_START: &str = "faulty-from-start";
/// The subscriber with `each = "node"` that begins with the next event.
pub const FROM_NOW: &str = "faulty-from-now";

/// Deliveries to the per-node subscribers of one node, across restarts.
#[derive(Debug, Default)]
pub struct NodeDeliveries {
    from_start: Delivered,
    from_now: Delivered,
    nonces: BTreeSet<String>,
    /// An event that was delivered again after a graceful shutdown.
    repeated: Option<String>,
}

/// Events by position and index within an effect.
#[derive(Debug, Default)]
struct Delivered {
    all: BTreeSet<(Position, u32)>,
    /// Events before the last graceful shutdown, which writes the cursor.
    settled: BTreeSet<(Position, u32)>,
}

impl NodeDeliveries {
    /// Records a delivery of the event with `nonce`.
    pub fn deliver(&mut self, delivery: &Delivery, nonce: &str) {
        let Some(meta) = &delivery.meta else { return };
        let delivered = match delivery.subscriber {
            FROM_START => {
                self.nonces.insert(nonce.to_owned());
                &mut self.from_start
            }
            _ => &mut self.from_now,
        };
        let event = (meta.position, meta.index);
        if delivered.settled.contains(&event) {
            self.repeated.get_or_insert_with(|| delivery.idempotency_key());
        }
        delivered.all.insert(event);
    }

    /// Records a graceful shutdown without disk faults.
    pub fn stopped(&mut self) {
        for delivered in [&mut self.from_start, &mut self.from_now] {
            delivered.settled.clone_from(&delivered.all);
        }
    }

    /// Fails if an event of `done` is missing or was repeated.
    pub fn check(&self, done: &[Trigger]) -> Result<(), String> {
        if let Some(event) = &self.repeated {
            return Err(format!("{event} was delivered again after a graceful shutdown"));
        }
        if let Some(trigger) = done.iter().find(|trigger| !self.nonces.contains(&trigger.nonce)) {
            return Err(format!("{FROM_START} was never delivered {trigger:?}"));
        }
        // From its first event on, this subscriber must get everything.
        let Some(first) = self.from_now.all.first() else { return Ok(()) };
        match self.from_start.all.range(*first..).find(|event| !self.from_now.all.contains(event)) {
            Some((position, _)) => Err(format!("{FROM_NOW} was never delivered {position}")),
            None => Ok(()),
        }
    }
}
