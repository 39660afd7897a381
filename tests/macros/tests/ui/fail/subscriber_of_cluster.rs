//! A cluster subscriber of an ephemeral event.

use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "price.ticked", ephemeral)]
struct PriceTicked(u32);

struct Ticker;

#[service]
impl Ticker {
    #[subscriber(name = "ticked", each = "cluster", from = "now")]
    async fn ticked(&self, _event: &PriceTicked) -> Result<(), String> {
        Ok(())
    }
}

fn main() {}
