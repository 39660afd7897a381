//! A program whose events differ only in their names. `PROGRAM DIRECTORY` starts a node, prints a line and stops. With
//! `fill` as a further argument, it first records events of all its types.

#![allow(clippy::print_stdout, reason = "the benchmark waits for that line")]

use anyhow::{Context as _, Result};
use catga::__private::inventory;
use catga::aggregates::StreamName;
use catga::prelude::*;
use catga::{Message, MessagePack, StreamEvent};

/// So many events are recorded, however many types there are.
const EVENTS: usize = 1_000;

/// A usual event. `derive(Event)` needs a literal name, so its traits are written by hand.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Noted<const NUMBER: usize> {
    note: u64,
    author: Uuid,
    title: String,
    remark: Option<String>,
    lines: Vec<Line>,
    state: State,
}

#[derive(Serialize, Deserialize)]
struct Line {
    text: String,
    cents: i64,
}

#[derive(Default, Serialize, Deserialize)]
enum State {
    #[default]
    Draft,
    Shared {
        with: String,
    },
    Archived,
}

impl<const NUMBER: usize> Noted<NUMBER> {
    const LETTERS: &[u8] = &[b'n', digit(NUMBER / 100), digit(NUMBER / 10), digit(NUMBER)];

    pub(crate) fn append(tx: &mut Tx) {
        tx.append(Self { note: NUMBER as u64, ..Self::default() });
    }
}

const fn digit(number: usize) -> u8 {
    b'0' + (number % 10) as u8
}

impl<const NUMBER: usize> Message for Noted<NUMBER> {
    const NAME: &'static str = match str::from_utf8(Self::LETTERS) {
        Ok(name) => name,
        Err(_) => panic!("a letter and digits are text"),
    };
    type Format = MessagePack;
}

impl<const NUMBER: usize> Event for Noted<NUMBER> {
    const EPHEMERAL: bool = false;
    const CATEGORIES: &'static [&'static str] = &["note"];

    fn stream(&self) -> Option<StreamName> {
        Some(StreamName::of::<Note>(&self.note))
    }
}

impl<const NUMBER: usize> StreamEvent for Noted<NUMBER> {
    type Stream = Note;
}

#[derive(Clone, Default)]
pub(crate) struct Note;

#[aggregate(name = "note")]
impl Note {}

/// Appends an event of one type.
pub(crate) struct Append(pub(crate) fn(&mut Tx));

inventory::collect!(Append);

/// Links ten types for one `digit` in the brackets, and a thousand for three.
macro_rules! link_types {
    ([] $number:expr) => {
        catga::__private::inventory::submit!(
            catga::__private::EventLink::of::<notes::Noted<{ $number }>>()
        );
        catga::__private::inventory::submit!(notes::Append(notes::Noted::<{ $number }>::append));
    };
    ([digit $($more:tt)*] $number:expr) => {
        notes::link_types!(@each [$($more)*] $number; 0 1 2 3 4 5 6 7 8 9);
    };
    (@each $more:tt $number:expr; $($digit:literal)*) => {
        $(notes::link_types!($more usize::strict_add(usize::strict_mul($number, 10), $digit));)*
    };
}
pub(crate) use link_types;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "note.take")]
struct TakeNote(usize);

struct Notes(Vec<&'static Append>);

#[service]
impl Notes {
    async fn take(&self, cmd: TakeNote, tx: &mut Tx) -> Answer<()> {
        (self.0[cmd.0 % self.0.len()].0)(tx);
        Ok(())
    }
}

#[tokio::main]
pub(crate) async fn run() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let directory = arguments.next().context("name a data directory")?;
    let notes = Notes(inventory::iter::<Append>.into_iter().collect());
    let node = Catga::builder().data_dir(directory).service(|_| notes).start().await?;
    if arguments.next().is_some() {
        for number in 0..EVENTS {
            node.send(TakeNote(number)).await?;
        }
    }
    println!("started");
    node.shutdown().await;
    Ok(())
}
