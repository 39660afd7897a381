//! A service that counts the visits of pages.

use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "visit.count", reply = u64)]
pub(crate) struct CountVisit {
    pub(crate) page: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "visit.counted", stream = Visits, key = page)]
pub(crate) struct Counted {
    pub(crate) page: String,
}

#[derive(Clone, Default)]
pub(crate) struct Visits(u64);

#[aggregate(name = "visits")]
impl Visits {
    fn counted(&mut self, _event: &Counted) {
        self.0 += 1;
    }
}

pub(crate) struct Counter;

#[service]
impl Counter {
    async fn count(&self, cmd: CountVisit, tx: &mut Tx) -> Answer<u64> {
        let visits = tx.open::<Visits>(&cmd.page).await?;
        Ok(visits.emit(Counted { page: cmd.page })?.into_state().0)
    }
}
