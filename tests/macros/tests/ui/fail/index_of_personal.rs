//! An index of encrypted values.

use catga::Personal;
use catga::prelude::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.opened", stream = Ticket, key = id)]
struct Opened {
    id: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Ticket {
    emails: Vec<Personal<String>>,
}

#[aggregate(name = "ticket")]
impl Ticket {
    fn opened(&mut self, _event: &Opened) {}

    #[index]
    fn email(&self) -> &Personal<String> {
        &self.emails[0]
    }
}

fn main() {}
