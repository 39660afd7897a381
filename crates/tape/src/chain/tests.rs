use super::*;
use crate::InstanceId;

/// Builds records as a writer does that has read all of the chain.
struct Tape(Chain);

impl Tape {
    /// A tape with a genesis record and the claim of term 1.
    fn led() -> Self {
        let mut tape = Self(Chain::resume(Cursor::default()));
        tape.add(Header::unchained(RecordKind::Genesis, 1), b"");
        assert_eq!(tape.claim(1), RecordOutcome::Claim(ClaimReason::Silence));
        tape
    }

    fn next(&self, kind: RecordKind) -> Header {
        let Cursor { at, last_counted: after, term, .. } = self.0.cursor().clone();
        Header { term, after, instance: InstanceId(7), ..Header::unchained(kind, at.place + 1) }
    }

    fn add(&mut self, header: Header, body: &[u8]) -> RecordOutcome {
        self.0.read(&Record::new(header, body))
    }

    fn claim(&mut self, term: u64) -> RecordOutcome {
        let body = ClaimReason::Silence.body(&NodeName::new("node1"));
        self.add(Header { term, ..self.next(RecordKind::Claim) }, &body)
    }

    fn part(&mut self, part: u32, parts: u32, body: &[u8]) -> RecordOutcome {
        self.add(Header { part, parts, ..self.next(RecordKind::Entry) }, body)
    }
}

fn entry(bytes: &'static [u8]) -> RecordOutcome {
    RecordOutcome::Entry(Bytes::from_static(bytes))
}

#[test]
fn entry_counts_only_at_its_place_after_its_predecessor_in_the_current_term() {
    let changes: [fn(&mut Header); 4] =
        [|it| it.place += 1, |it| it.after ^= 1, |it| it.term += 1, |it| it.term -= 1];
    let mut tape = Tape::led();
    for change in changes {
        let mut header = tape.next(RecordKind::Entry);
        change(&mut header);
        assert_eq!(tape.add(header, b"a"), RecordOutcome::Void);
    }
    assert_eq!(tape.part(1, 1, b"a"), entry(b"a"));
}

#[test]
fn claim_counts_only_with_a_later_term() {
    let mut tape = Tape::led();
    assert_eq!(tape.claim(1), RecordOutcome::Void);
    assert_ne!(tape.claim(2), RecordOutcome::Void);
    let leader = Address { name: NodeName::new("node1"), life: InstanceId(7) };
    assert_eq!((tape.0.cursor().term, &tape.0.cursor().leader), (2, &Some(leader)));
}

#[test]
fn successor_of_a_void_record_is_void() {
    let mut tape = Tape::led();
    let void = Record::new(Header { after: 1, ..tape.next(RecordKind::Entry) }, b"a");
    assert_eq!(tape.0.read(&void), RecordOutcome::Void);
    assert_eq!(
        tape.add(Header { after: void.hash, ..tape.next(RecordKind::Entry) }, b"b"),
        RecordOutcome::Void
    );
}

#[test]
fn entry_is_delivered_with_its_last_part_and_only_whole() {
    let mut tape = Tape::led();
    assert_eq!(tape.part(1, 3, b"x"), RecordOutcome::Counted);
    assert!(tape.0.is_inside_entry());
    assert_eq!(tape.part(3, 3, b"z"), RecordOutcome::Counted, "a part is missing");
    assert_eq!(tape.part(1, 2, b"x"), RecordOutcome::Counted);
    assert_eq!(tape.add(tape.next(RecordKind::Barrier), b""), RecordOutcome::Counted);
    assert_eq!(tape.part(2, 2, b"y"), RecordOutcome::Counted, "another record is in between");
    assert_eq!(tape.part(1, 2, b"a"), RecordOutcome::Counted);
    assert_eq!(tape.part(2, 2, b"b"), entry(b"ab"));
    assert!(!tape.0.is_inside_entry());
}

#[test]
fn nothing_counts_after_an_end() {
    let mut tape = Tape::led();
    assert_eq!(tape.add(Header::unchained(RecordKind::End, 3), b""), RecordOutcome::End);
    assert_eq!(tape.part(1, 1, b"a"), RecordOutcome::Void);
    assert_eq!(tape.claim(2), RecordOutcome::Void);
}
