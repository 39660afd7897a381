//! An index of tuples with a part that may be absent.

use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.opened", stream = Ticket, key = id)]
struct Opened {
    id: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Ticket {
    team: String,
    due: Option<Timestamp>,
}

#[aggregate(name = "ticket")]
impl Ticket {
    fn opened(&mut self, _event: &Opened) {}

    #[index]
    fn team_and_due(&self) -> (&str, Option<Timestamp>) {
        (&self.team, self.due)
    }
}

fn main() {}
