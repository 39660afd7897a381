//! An index of an enum without `#[derive(IndexKey)]`.

use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.opened", stream = Ticket, key = id)]
struct Opened {
    id: u64,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
enum Status {
    #[default]
    Open,
    Closed,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Ticket {
    status: Status,
}

#[aggregate(name = "ticket")]
impl Ticket {
    fn opened(&mut self, _event: &Opened) {}

    #[index]
    fn status(&self) -> Status {
        self.status
    }
}

fn main() {}
