//! A list that is narrowed by a value of another kind than its index has.

use catga::States;
use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.opened", stream = Ticket, key = id)]
struct Opened {
    id: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Ticket {
    team: String,
}

#[aggregate(name = "ticket")]
impl Ticket {
    fn opened(&mut self, _event: &Opened) {}

    #[index]
    fn team(&self) -> &str {
        &self.team
    }
}

fn list(tickets: &States<Ticket>) {
    let _ = tickets.by(Ticket::TEAM).is(7_u64);
}

fn main() {}
