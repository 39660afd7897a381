//! Tallies that grow: an aggregate and a projection for tests that count how often a command took effect.
//! Each test program has its own handlers, which record where and how often they run.

use catga::prelude::*;

/// Returns the sum of all tallies.
#[derive(Query, Clone, Debug, Serialize, Deserialize)]
#[query(name = "tally.sum", reply = u64)]
pub struct Sum;

/// A tally has grown.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "tally.grown", stream = Tally, key = tally)]
pub struct Grown {
    /// Name of the tally.
    pub tally: String,
    /// By how much. The payload omits an amount of one.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub amount: u64,
}

fn one() -> u64 {
    1
}

fn is_one(amount: &u64) -> bool {
    *amount == 1
}

/// The value of one tally.
#[derive(Clone, Debug, Default)]
pub struct Tally(pub u64);

#[aggregate(name = "tally")]
impl Tally {
    fn grown(&mut self, event: &Grown) {
        self.0 += event.amount;
    }
}

/// The sum of all tallies.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Total(pub u64);

#[projection(name = "total", version = 1)]
impl Total {
    fn grown(&mut self, event: &Grown) {
        self.0 += event.amount;
    }
}
