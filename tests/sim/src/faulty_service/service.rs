use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;

use catga::prelude::*;

use super::{Mode, Noted, Observations, Trigger, panic_quietly};

/// Returns the nonces of all recorded commands.
#[derive(Query, Clone, Debug, Serialize, Deserialize)]
#[query(name = "faulty.get-noted", reply = BTreeSet<String>)]
pub(crate) struct GetNoted;

/// Returns how many events the brittle projection has folded.
#[derive(Query, Clone, Debug, Serialize, Deserialize)]
#[query(name = "faulty.get-brittle", reply = u64, level = Local)]
pub(crate) struct GetBrittle;

/// A query whose handler panics.
#[derive(Query, Clone, Debug, Serialize, Deserialize)]
#[query(name = "faulty.get-panic", reply = (), level = Local)]
pub(crate) struct Panic;

/// Nonces of all recorded commands.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sound(BTreeSet<String>);

#[projection(name = "faulty-sound", version = 1)]
impl Sound {
    fn noted(&mut self, event: &Noted) {
        self.0.insert(event.nonce.clone());
    }
}

/// Panics at some events.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Brittle(u64);

#[projection(name = "faulty-brittle", version = 1)]
impl Brittle {
    fn noted(&mut self, event: &Noted) {
        if event.mode == Mode::BreakFold {
            panic_quietly("it cannot be folded");
        }
        self.0 += 1;
    }
}

#[derive(Debug)]
pub(crate) struct FaultyService {
    pub(crate) observations: Arc<Observations>,
    /// Name of the node that runs the service.
    pub(crate) node: String,
    pub(crate) sound: View<Sound>,
    pub(crate) brittle: View<Brittle>,
}

#[service]
impl FaultyService {
    async fn trigger(&self, trigger: Trigger, tx: &mut Tx) -> Answer<String> {
        match trigger.mode {
            Mode::Panic => {
                self.observations.0.lock().panics += 1;
                panic_quietly("it always panics");
            }
            Mode::PanicOnce
                if self.observations.0.lock().panicked.insert(trigger.nonce.clone()) =>
            {
                self.observations.0.lock().panics += 1;
                panic_quietly("it panics the first time");
            }
            Mode::Hang => {
                self.observations.0.lock().hangs += 1;
                pending::<()>().await;
            }
            _ => {}
        }
        let lane = match trigger.mode {
            Mode::BreakDelivery => "broken",
            _ => "sound",
        };
        let lane = lane.to_owned();
        let filling = match trigger.mode {
            Mode::Fill(bytes) => "x".repeat(bytes),
            _ => String::new(),
        };
        tx.append(Noted { lane, nonce: trigger.nonce.clone(), mode: trigger.mode, filling });
        Ok(trigger.nonce)
    }

    async fn noted(&self, _query: GetNoted) -> Answer<BTreeSet<String>> {
        self.sound.with(|sound| Ok(sound.0.clone()))
    }

    async fn brittle(&self, _query: GetBrittle) -> Answer<u64> {
        self.brittle.with(|brittle| Ok(brittle.0))
    }

    async fn panic(&self, _query: Panic) -> Answer<()> {
        panic_quietly("it always panics")
    }

    #[subscriber(name = "faulty", each = "cluster", from = "start")]
    async fn take(&self, event: &Noted) -> Result<(), std::convert::Infallible> {
        let mut observations = self.observations.0.lock();
        let breaks = match event.mode {
            Mode::BreakDelivery => true,
            Mode::BreakDeliveryOnce => observations.panicked.insert(event.nonce.clone()),
            _ => false,
        };
        if breaks {
            observations.broken_deliveries += 1;
            drop(observations);
            panic_quietly("it cannot be taken");
        }
        *observations.taken.entry(event.nonce.clone()).or_default() += 1;
        Ok(())
    }

    #[subscriber(name = "faulty-from-start", each = "node", from = "start")]
    async fn noted_since_start(
        &self,
        event: &Noted,
        delivery: &Delivery,
    ) -> Result<(), std::convert::Infallible> {
        self.observations
            .deliveries(&self.node, |deliveries| deliveries.deliver(delivery, &event.nonce));
        Ok(())
    }

    #[subscriber(name = "faulty-from-now", each = "node", from = "now")]
    async fn noted_since_now(
        &self,
        event: &Noted,
        delivery: &Delivery,
    ) -> Result<(), std::convert::Infallible> {
        self.observations
            .deliveries(&self.node, |deliveries| deliveries.deliver(delivery, &event.nonce));
        Ok(())
    }
}
