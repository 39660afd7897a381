//! Names that have one holder at a time. Each event has a stream of its own, so only the guards of the handler's reads
//! protect them, or for one name its claim.

use std::collections::BTreeSet;

use catga::prelude::*;
use catga::{BlindIndex, Password, Private, States, Unique};

use super::accounts::Refused;
use super::world::SECRET;

/// The highest name. It has no guard.
pub(crate) const CLAIMED_NAME: u32 = 2;

pub(super) const NAMES: Unique = Unique::new("name");
pub(super) const HASHES: BlindIndex = BlindIndex::new("name");

/// Takes a free name, or frees a taken one.
#[derive(Clone, Debug, Command, Serialize, Deserialize)]
#[command(name = "name.toggle", error = Refused)]
pub(crate) struct Toggle {
    pub(crate) token: u64,
    pub(crate) name: u32,
    pub(crate) takes: bool,
    /// With it, the retries of the command are found by keyed hashes.
    card: Private<u64>,
    password: Password,
}

impl Toggle {
    /// Its password is the text that no disk may have.
    pub(super) fn new(token: u64, name: u32, takes: bool) -> Self {
        Self { token, name, takes, card: token.into(), password: SECRET.into() }
    }
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "name.toggled", stream = Claim, key = token, tag = name)]
pub(crate) struct Toggled {
    pub(crate) token: u64,
    pub(crate) name: u32,
    pub(crate) takes: bool,
}

/// What the handler reads to learn whether a name is taken.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// The projection or the table, with the tag of the name required.
    TaggedView,
    WholeView,
    List,
}

impl Lookup {
    /// The requests of one burst have consecutive tokens, so they compete in different ways.
    pub(crate) fn of(token: u64) -> Self {
        match token % 3 {
            0 => Self::TaggedView,
            1 => Self::WholeView,
            _ => Self::List,
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Claim {
    name: u32,
}

#[aggregate(name = "claim")]
impl Claim {
    fn toggled(&mut self, event: &Toggled) {
        self.name = event.name;
    }

    #[index]
    fn toggled_name(&self) -> u32 {
        self.name
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct TakenNames(BTreeSet<u32>);

#[projection(name = "taken-names", version = 1)]
impl TakenNames {
    fn toggled(&mut self, event: &Toggled) {
        match event.takes {
            true => self.0.insert(event.name),
            false => self.0.remove(&event.name),
        };
    }
}

pub(super) struct NameRows;

#[table(name = "names", version = 1, schema = "create table names (name integer primary key)")]
impl NameRows {
    fn toggled(event: &Toggled) -> Rows {
        match event.takes {
            true => rows!("insert or replace into names values ($1)", event.name),
            false => rows!("delete from names where name = $1", event.name),
        }
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "name.is-taken", reply = bool, level = Local)]
pub(crate) struct IsTaken {
    name: u32,
}

catga::contract! {
    /// What [`Names`] asks the [`Register`].
    pub(crate) Lookups: IsTaken
}

/// Has the view. It is a service of its own, so no command of [`Names`] waits for that view.
pub(super) enum Register {
    InProjection(View<TakenNames>),
    InTable(Table<NameRows>),
}

#[service]
impl Register {
    async fn is_taken(&self, query: IsTaken) -> Answer<bool> {
        Ok(match self {
            Self::InProjection(view) => view.read(|taken| taken.0.contains(&query.name))?,
            Self::InTable(table) => {
                let sql = "select name from names where name = $1";
                table.row::<u32>(sql, (query.name,)).await?.is_some()
            }
        })
    }
}

pub(super) struct Names {
    pub(super) register: Client<Lookups>,
    pub(super) claims: States<Claim>,
    /// True if the node has root keys. A name is then claimed by its hash.
    pub(super) is_hashed: bool,
}

#[service]
impl Names {
    async fn toggle(&self, cmd: Toggle, tx: &mut Tx) -> Answer<(), Refused> {
        let Toggle { token, name, takes, password, .. } = cmd;
        assert_eq!(password.expose(), SECRET, "each attempt on each node gets the password");
        if name != CLAIMED_NAME {
            let lookup = Lookup::of(token);
            let is_taken = if lookup == Lookup::List {
                // The toggles of a name take and free it in turn.
                self.claims.by(Claim::TOGGLED_NAME).is(name).count().await? % 2 == 1
            } else {
                self.register.ask(IsTaken { name }).await.map_err(Failure::into_fault)?
            };
            if is_taken == takes {
                return Err(Refused::Unchanged.into());
            }
            if lookup == Lookup::TaggedView {
                tx.require(Tag::new("name", &name));
            }
        } else {
            let value =
                if self.is_hashed { HASHES.hash(tx, &name).await? } else { name.to_string() };
            if takes {
                NAMES.claim(tx, &value, &token, Refused::Unchanged).await?;
            } else {
                let owner = NAMES.owner(tx, &value).await?.ok_or(Refused::Unchanged)?;
                NAMES.release(tx, &value, &owner).await?;
            }
        }
        tx.append(Toggled { token, name, takes });
        Ok(())
    }
}
