//! An aggregate that has indexes, and lacks serde's derives.

use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.opened", stream = Ticket, key = id)]
struct Opened {
    id: u64,
}

#[derive(Clone, Default)]
struct Ticket {
    team: String,
    priority: u8,
}

#[aggregate(name = "ticket")]
impl Ticket {
    fn opened(&mut self, _event: &Opened) {}

    #[index]
    fn team(&self) -> &str {
        &self.team
    }

    #[index]
    fn priority(&self) -> u8 {
        self.priority
    }
}

fn main() {}
