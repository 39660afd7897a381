//! A service of notes whose titles are any text.

use std::collections::BTreeMap;

use catga::prelude::*;
use catga::{Builder, FaultCode};
use utoipa::ToSchema;

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "note.write", reply = String)]
pub(crate) struct Write {
    title: String,
    owner: String,
}

impl Write {
    pub(crate) fn new(title: &str, owner: &str) -> Self {
        Self { title: title.to_owned(), owner: owner.to_owned() }
    }
}

/// Ends in the fault with this code.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "note.fail")]
pub(crate) struct Fail {
    code: String,
}

pub(crate) const SECRET: &str = "ann@mail.example";

#[derive(Event, Serialize, Deserialize)]
#[event(name = "note.written", stream = Note, key = title, tag = owner)]
pub(crate) struct Written {
    pub(crate) title: String,
    pub(crate) owner: String,
}

#[derive(Clone, Default, Serialize)]
pub(crate) struct Note;

#[aggregate(name = "note")]
impl Note {
    fn written(&mut self, _event: &Written) {}
}

#[derive(Id, Clone, Copy, Serialize, Deserialize)]
#[serde(transparent)]
struct RowNumber(u32);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "row.added", stream = Row, key = (shelf_name, number))]
struct Added {
    shelf_name: String,
    number: RowNumber,
}

#[derive(Clone, Default)]
pub(crate) struct Row;

#[aggregate(name = "row")]
impl Row {
    fn added(&mut self, _event: &Added) {}
}

/// The last owner of each note.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Owners(pub(crate) BTreeMap<String, String>);

#[projection(name = "owners", version = 1)]
impl Owners {
    fn written(&mut self, event: &Written) {
        self.0.insert(event.title.clone(), event.owner.clone());
    }
}

macro_rules! queries {
    ($($query:ident $name:literal $reply:ty;)*) => {$(
        #[derive(Query, Serialize, Deserialize, ToSchema)]
        #[query(name = $name, reply = $reply)]
        pub(crate) struct $query {
            title: String,
            owner: String,
        }
    )*};
}

queries! {
    Find "note.find" Option<String>;
    Owns "note.owns" bool;
    Count "note.count" u32;
    MayUse "note.may-use" ();
}

struct Notes(View<Owners>);

impl Notes {
    fn own(&self, title: String, owner: &str) -> Result<Option<String>, Fault> {
        Ok(self.0.read(|all| all.0.get(&title).is_some_and(|it| it == owner))?.then_some(title))
    }
}

#[service]
impl Notes {
    async fn write(&self, cmd: Write, tx: &mut Tx) -> Answer<String> {
        tx.append(Added { shelf_name: cmd.owner.clone(), number: RowNumber(7) });
        tx.append(Written { title: cmd.title.clone(), owner: cmd.owner });
        Ok(cmd.title)
    }

    async fn fail(&self, cmd: Fail) -> Answer<()> {
        Err(Fault::new(FaultCode::parse(&cmd.code).expect("a code"), SECRET).into())
    }

    async fn find(&self, query: Find) -> Answer<Option<String>> {
        Ok(self.own(query.title, &query.owner)?)
    }

    async fn owns(&self, query: Owns) -> Answer<bool> {
        Ok(self.own(query.title, &query.owner)?.is_some())
    }

    async fn count(&self, query: Count) -> Answer<u32> {
        Ok(self.own(query.title, &query.owner)?.map_or(0, |_| 1))
    }

    /// A note that does not exist belongs to no other caller.
    async fn may_use(&self, query: MayUse) -> Answer<()> {
        match self.0.read(|all| all.0.get(&query.title).is_none_or(|it| *it == query.owner))? {
            true => Ok(()),
            false => Err(Fault::denied("the note has another owner").into()),
        }
    }
}

pub(crate) fn builder() -> Builder {
    Catga::builder().service(|n| Notes(n.projection()))
}
