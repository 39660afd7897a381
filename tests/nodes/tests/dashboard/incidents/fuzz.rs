use catga::aggregates::StreamName;
use catga::history::Offset;
use catga::messages::{MessageId, SessionId};
use catga::{EventMeta, Position, RecordedEvent, Tag, Timestamp};
use catga_fuzz::Choices;
use catga_runtime::{Incident, IncidentOutcome, IncidentRun};

fn event(choices: &mut Choices<'_>, number: u64) -> RecordedEvent {
    let position = Position { incarnation: choices.number(), partition: 0, offset: Offset(number) };
    let at = Timestamp::from_millis(choices.number() % (1 << 47));
    let mut meta = EventMeta::new(position, StreamName::from_stored(choices.text(8)), number, at);
    meta.index = choices.byte().into();
    meta.message_id = MessageId::new(SessionId(choices.number()), choices.number());
    meta.causation = choices.flip().then(|| MessageId::new(SessionId(1), choices.number()));
    for text in [&mut meta.correlation, &mut meta.principal, &mut meta.tenant] {
        *text = choices.flip().then(|| choices.text(8).into());
    }
    RecordedEvent {
        name: choices.text(8).into(),
        schema: choices.byte().into(),
        payload: choices.bytes(16).to_vec().into(),
        tags: (0..choices.below(3)).map(|_| Tag::from_stored(choices.text(8))).collect(),
        meta,
    }
}

#[test]
fn an_incident_file_is_read_as_it_was_written() {
    catga_fuzz::target!(1_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let saga = choices.flip().then(|| IncidentRun {
            stream: StreamName::from_stored(choices.text(8)),
            reason: choices.flip().then(|| choices.text(8)),
            events: (0..choices.below(3)).map(|_| choices.bytes(16).to_vec().into()).collect(),
        });
        let count = choices.below(4) as u64;
        let events = (1..=count).map(|it| event(&mut choices, it)).collect();
        let outcome = choices.flip().then(|| {
            let event = event(&mut choices, count + 1);
            IncidentOutcome {
                at: event.meta.at,
                principal: event.meta.principal.clone(),
                tenant: event.meta.tenant.clone(),
                correlation: event.meta.correlation.clone(),
                is_rejection: choices.flip(),
                code: event.meta.principal.as_deref().map(str::to_owned),
                events: vec![event],
            }
        });
        let incident = Incident { saga, events, outcome };
        let mut file = incident.encode().expect("it is small");
        assert_eq!(Incident::decode(&file).as_ref(), Ok(&incident));
        choices.change(&mut file);
        // The file has no checksum, since people may edit it. What is accepted is in order.
        match Incident::decode(&file) {
            Ok(read) => {
                let place = |event: &RecordedEvent| (event.meta.position.offset, event.meta.index);
                assert!(read.events.is_sorted_by(|one, next| place(one) < place(next)));
            }
            Err(why) => assert!(why.starts_with("it "), "{why}"),
        }
    });
}
