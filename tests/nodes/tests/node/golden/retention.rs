//! The ended streams of a stored data directory: one is forgotten, and one waits for its time.

use std::path::Path;
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, FaultCode};

#[derive(Event, Serialize, Deserialize)]
#[event(name = "golden.noted", stream = Pad, key = pad, tag = topic)]
struct Noted {
    pad: u8,
    topic: u8,
    text: String,
}

#[derive(Clone, Default)]
struct Pad;

#[aggregate(name = "golden.pad", ended = "1s")]
impl Pad {
    fn noted(&mut self, _event: &Noted) {}
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "golden.filed", stream = Folder, key = folder)]
struct Filed {
    folder: u8,
}

#[derive(Clone, Default)]
struct Folder;

#[aggregate(name = "golden.folder", ended = "36500d")]
impl Folder {
    fn filed(&mut self, _event: &Filed) {}
}

/// Adds an event to both streams.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "golden.note", reply = u64)]
struct Note {
    is_last: bool,
}

struct Notes;

#[service]
impl Notes {
    async fn note(&self, cmd: Note, tx: &mut Tx) -> Answer<u64> {
        let noted = || Noted { pad: 1, topic: 7, text: "forgotten ".repeat(40) };
        let mut pad = tx.open::<Pad>(&1).await?.emit(noted())?;
        let mut folder = tx.open::<Folder>(&1).await?.emit(Filed { folder: 1 })?;
        if cmd.is_last {
            pad.end(noted());
            folder.end(Filed { folder: 1 });
        }
        Ok(folder.version())
    }
}

pub(crate) fn add(builder: Builder) -> Builder {
    builder.service(|_| Notes)
}

fn note(node: &Node, number: u64) -> catga::messages::Sending<'_, Note> {
    let sending = node.send(Note { is_last: number == 12 }).key(format!("note-{number}"));
    sending.remembered(Duration::from_hours(30 * 24))
}

async fn versions<S: catga::Stream>(node: &Node) -> Vec<u64> {
    let page = node.events().stream::<S>(&1).page(100).await.expect("readable");
    page.events.iter().map(|event| event.meta.version).collect()
}

pub(crate) async fn write(node: &Node) {
    for number in 1..=12 {
        note(node, number).await.expect("noted");
    }
}

pub(crate) async fn wait_until_forgotten(node: &Node) {
    while versions::<Pad>(node).await.len() > 1 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Takes more than a minute.
pub(crate) async fn wait_until_compacted(data: &Path) {
    let has_generation = |file: std::fs::DirEntry| file.file_name().to_string_lossy().contains('-');
    while !data.join("journal/history").read_dir().expect("listed").flatten().any(has_generation) {
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}

pub(crate) async fn expect_whole(node: &Node) {
    assert_eq!((versions::<Pad>(node).await, versions::<Folder>(node).await.len()), (vec![13], 13));
    assert_eq!(note(node, 3).await, Ok(3), "its key is remembered");
    let refused = note(node, 20).await.expect_err("the streams have ended");
    assert_eq!(refused.fault().map(Fault::code), Some(FaultCode::StreamEnded));
}
