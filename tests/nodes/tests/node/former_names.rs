//! Names that programs were written with keep working after a rename.
#![allow(deprecated, reason = "that is what is tested")]

use catga::journal::failpoints::Failpoint;
use catga::journal::segment::FileKind;
use catga::prelude::*;
use catga_testkit::given;
use catga_tests::shop::StockAdded;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "note.write", error = Blank)]
struct Write {
    title: String,
    is_new: bool,
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
#[error("the title is blank")]
#[refusal(code = "note.blank")]
struct Blank;

fn added(shelf: &str) -> StockAdded {
    StockAdded { shelf: shelf.to_owned(), amount: 1 }
}

struct Notes;

#[service]
impl Notes {
    async fn write(&self, cmd: Write, tx: &mut Tx) -> Answer<(), Blank> {
        match cmd {
            Write { title, .. } if title.is_empty() => return Err(Blank.into()),
            Write { title, is_new: true } => tx.emit(added(&title)),
            Write { title, is_new: false } => tx.append_any(added(&title)),
        }
        Ok(())
    }
}

#[test]
fn emit_begins_a_stream_and_append_any_takes_any_version() {
    let written = || [added("a")];
    let write = |is_new| given().when(&Notes, Write { title: "a".into(), is_new });
    write(true).then_events(written()).then_conflicts_with(written());
    write(false).then_events(written()).then_counts_despite(written());
}

#[test]
fn then_refused_is_then_rejected() {
    let blank = Write { title: String::new(), is_new: true };
    given().when(&Notes, blank).then_refused(Blank).then_refused_as("note.blank");
}

#[test]
fn refusal_is_rejection() {
    use catga::RefusalKind::Conflict;
    assert_eq!(Blank.kind(), Conflict);
    assert_eq!(Failure::Domain(Blank).refusal(), Some(&Blank));
}

#[test]
fn own_node_is_node_handle() {
    let _: fn(&catga::Wiring) -> catga::OwnNode = catga::Wiring::own_node;
}

#[test]
fn names_of_the_journal_remain() {
    let _: catga::journal::Foundation = catga::journal::CheckpointStatus::default();
    let _: catga::journal::Held = catga::journal::FillLevel::new("ids", 1, 2);
    let _: catga::journal::PiecePlace = catga::journal::PieceOffset::default();
    let _: Option<&dyn catga::journal::Pieces> = None::<&dyn catga::journal::SnapshotChunks>;
    assert!(matches!(FileKind::InitialMembership, FileKind::Charter));
    assert_eq!(Failpoint::LetterAfterCursor, Failpoint::DeadLetterAfterCursor);
    assert_eq!(Failpoint::RefusalByLostClaim, Failpoint::RejectionByLostClaim);
    let failpoint = catga::journal::planted::Planted::AckBeforeSync;
    assert!(!failpoint.is_here());
}

#[test]
fn address_keeps_its_field_life() {
    let _: fn(&catga_tape::Address) -> u64 = |address| address.life.0;
}

#[test]
fn entrance_is_startup_listener() {
    let _: fn(catga::http::Entrance) -> catga::http::StartupListener = std::convert::identity;
}

#[test]
fn founding_wait_is_bootstrap_timeout() {
    let cluster = || catga::Cluster::new("shop", ["localhost:5001"]);
    let wait = std::time::Duration::from_secs(7);
    let (former, new) = (cluster().founding_wait(wait), cluster().bootstrap_timeout(wait));
    assert_eq!(format!("{former:?}"), format!("{new:?}"));
}
