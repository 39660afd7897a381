//! `when_saga` runs a wait for several events under every fault.

use std::time::Duration;

use catga::prelude::*;
use catga_testkit::given;

use crate::planted_bugs::{Moved, moved};

const MINUTE: Duration = Duration::from_secs(60);

/// Replies with the pieces of two deliveries.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "deliveries.count", reply = i64)]
struct Count {}

struct Dock;

#[service]
impl Dock {
    async fn count(&self, _cmd: Count, saga: &Saga) -> Answer<i64> {
        for _ in 0..3 {
            let both = (saga.next::<Moved>("cup"), saga.next::<Moved>("cup"));
            if let Ok((first, second)) = saga.next_all(both).within(2 * MINUTE).await {
                return Ok(10 * first.pieces + second.pieces);
            }
        }
        Ok(0)
    }
}

#[test]
fn no_fault_lets_a_timeout_take_the_first_of_two_events() {
    given()
        .when_saga(|| Dock, Count {})
        .publish_after(MINUTE, moved(1))
        .publish_after(3 * MINUTE, moved(2))
        .with_every_fault()
        .then_each(|end| {
            if !end.faults().contains("cancelled") {
                assert_eq!(end.answer(), &Ok(12));
            }
        });
}
