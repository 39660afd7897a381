//! Renewals: schedules that a handler creates. Each runs once a second, is changed while it runs, and ends itself.

use std::time::Duration;

use catga::Message;
use catga::admin::Letter;
use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;

use super::world::World;
use crate::cluster::Endpoints;

/// The first part of the name of a schedule. The second is the number of its subscription.
const SCHEDULE: &str = "renewal";

/// The number of occurrences that each subscription must have.
pub(crate) const TERM: u64 = 3;

const DEADLINE: Duration = Duration::from_secs(1);

/// Creates the schedule, or sets it again from its first second on.
#[derive(Clone, Copy, Command, Serialize, Deserialize)]
#[command(name = "renewal.subscribe")]
struct Subscribe(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "renewal.renew")]
struct Renew {
    number: u64,
    first_second: u64,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "renewal.stepped", stream = Subscription, key = number)]
pub(crate) struct RenewalStepped {
    pub(crate) number: u64,
    pub(crate) first_second: u64,
    /// The occurrence; `None` if the schedule is created or changed.
    pub(crate) second: Option<u64>,
}

#[derive(Clone, Default)]
pub(crate) struct Subscription {
    first_second: Option<u64>,
    has_ended: bool,
}

#[aggregate(name = "renewal")]
impl Subscription {
    fn stepped(&mut self, event: &RenewalStepped) {
        self.first_second = Some(event.first_second);
        self.has_ended |= event.is_last();
    }
}

impl RenewalStepped {
    fn is_last(&self) -> bool {
        self.second.is_some_and(|second| second + 1 >= self.first_second + TERM)
    }
}

pub(super) struct Renewals;

#[service]
impl Renewals {
    async fn subscribe(&self, Subscribe(number): Subscribe, tx: &mut Tx) -> Answer<()> {
        let known = tx.load::<Subscription>(&number).await?;
        if known.as_ref().is_some_and(|known| known.has_ended) {
            return Ok(());
        }
        let next_second = tx.now().as_millis() / 1000 + 1;
        let first_second = known.and_then(|known| known.first_second).unwrap_or(next_second);
        let first = Timestamp::from_millis(first_second * 1000);
        let calendar = Calendar::cron("* * * * * *", "UTC").since(first);
        tx.schedule(&(SCHEDULE, number), calendar, Renew { number, first_second });
        tx.append(RenewalStepped { number, first_second, second: None });
        Ok(())
    }

    async fn renew(&self, Renew { number, first_second }: Renew, tx: &mut Tx) -> Answer<()> {
        let occurrence = tx.context().occurrence().expect("a schedule has sent it");
        let second = Some(occurrence.as_millis() / 1000);
        let renewed = RenewalStepped { number, first_second, second };
        if renewed.is_last() {
            tx.unsend(&(SCHEDULE, number));
        }
        tx.append(renewed);
        Ok(())
    }
}

/// Creates a schedule for each third `number`, and changes it a little later.
pub(crate) async fn subscribe(number: u64, nodes: Endpoints<'_>, world: &World, mut rng: Rng) {
    if !number.is_multiple_of(3) {
        return;
    }
    for round in 0..2 {
        let send = |node: Node, _| async move {
            let key = format!("{number}/{round}");
            node.send(Subscribe(number)).key(key).deadline(DEADLINE).await.ok()
        };
        nodes.retry(send).await;
        if round == 0 {
            world.host.sleep(Duration::from_millis(rng.u64(..2_000))).await;
        }
    }
}

/// Retries the dead `letter` if it is of an occurrence, whose attempts the faults have then interrupted.
pub(crate) async fn settle(node: &Node, letter: &Letter) -> Result<(), Fault> {
    if letter.source != Renew::NAME {
        return Ok(());
    }
    node.letters().retry_version(&letter.id, letter.version).await
}
