//! Tests the encoding and decoding of requests and responses, and their limits.

use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Directive, Effect};
use catga_journal::{AnswerVersion, RecordedOutcome};
use catga_vocabulary::{
    AttemptId, Condition, Context, Fault, FaultCode, FieldFault, HashKey, MessageId, NodeName,
    Offset, Outcome, Position, SessionId, StreamName, Timestamp, TraceContext,
};

use super::request::command::OutgoingCommand;
use super::request::{
    BATCH_REQUESTS_MAX, IncomingRequest, PeerRequest, ReadRequestError, RequestBody, batch_request,
};
use super::response::{batch_response, responses_of};
use super::{
    EncodedAnswer, ForwardResponse, ForwardedCommand, Placement, SentVersion, effect_request,
};
use crate::command::admission::PayloadHashes;
use crate::command::ids::session::SessionAcks;

const ID: MessageId = MessageId::new(SessionId(3), 9);
const REMAINING: Duration = Duration::from_micros(1_234_567);

/// A context in which every field that is sent has a value.
fn context() -> Context {
    let mut context = Context::default();
    context.message_id = Some(ID);
    context.key = Some("key".into());
    context.key_retention = Some(Duration::from_secs(90));
    context.correlation = Some("correlation".into());
    context.causation = Some(MessageId::new(SessionId(2), 1));
    context.principal = Some("ann".into());
    context.tenant = Some("tenant".into());
    context.key_owner = context.qualified_principal();
    context.grants = ["orders:read", "orders:ship"].into_iter().collect();
    context.trace = Some(TraceContext { trace_id: u128::MAX - 1, span_id: 7, flags: 1 });
    context.trace_state = Some("shop=a1".into());
    context.deadline = Some(REMAINING);
    context.after =
        Some(Position { incarnation: u64::MAX, partition: 0, offset: Offset(u64::MAX) });
    context
}

/// A command with the given `payload` and `context`, and nothing optional.
fn minimal_command<'a>(payload: &'a Bytes, context: &'a Context) -> OutgoingCommand<'a> {
    OutgoingCommand {
        name: "n",
        payload,
        version: SentVersion::default(),
        hashes: PayloadHashes::default(),
        keyed_hashes: None,
        id_key: HashKey([0, 0]),
        id: ID,
        at: Timestamp::default(),
        acks: SessionAcks::default(),
        context,
        cause: None,
        placement: Placement::Leader,
        is_rejectable: false,
    }
}

/// A command in which every field has a value, and its encoded request.
fn command() -> (ForwardedCommand, Bytes) {
    let command = ForwardedCommand {
        placement: Placement::Leader,
        is_rejectable: true,
        name: "order.create".to_owned(),
        version: 3,
        build: 7,
        cause: Some(Box::default()),
        payload: Bytes::from_static(b"payload"),
        hashes: PayloadHashes { exact: 3, digest: u64::MAX },
        keyed_hashes: Some(PayloadHashes { exact: 4, digest: 5 }),
        id_key: HashKey([6, 7]),
        id: ID,
        at: Timestamp::from_millis(77),
        acks: SessionAcks { low_water: 5, kept: vec![1, 4] },
        context: context(),
    };
    let outgoing = OutgoingCommand {
        name: &command.name,
        payload: &command.payload,
        version: SentVersion { version: command.version, build: command.build },
        hashes: command.hashes,
        keyed_hashes: command.keyed_hashes,
        id_key: command.id_key,
        id: command.id,
        at: command.at,
        acks: command.acks.clone(),
        context: &command.context,
        cause: command.cause.clone(),
        placement: command.placement,
        is_rejectable: command.is_rejectable,
    };
    let bytes = outgoing.encode(REMAINING);
    (command, bytes)
}

#[test]
fn commands_round_trip() {
    let (command, bytes) = command();
    let request = PeerRequest::decode(bytes, 100).expect("valid");
    let body = RequestBody::Command(Box::new(command));
    assert_eq!(request, PeerRequest { body, remaining: REMAINING });
}

#[test]
fn only_effects_without_a_handler_are_forwarded() {
    let id = MessageId::new(SessionId(0), 5);
    let mut effect = Effect::new(id, AttemptId { message: id, term: 1, sequence: 2 });
    effect.directive = Some(Directive::OpenSession { node: "n".to_owned(), nonce: 5 });
    let request = PeerRequest::decode(effect_request(effect.clone(), REMAINING), 100);
    assert_eq!(request.expect("valid").body, RequestBody::Effect(Box::new(effect.clone())));

    let mut needs_handler = effect.clone();
    needs_handler.conditions.push(Condition::StreamAbsent { stream: StreamName::from_stored("a") });
    let mut raises_engine = effect;
    raises_engine.directive = Some(Directive::RaiseEngine { to: 1 });
    for refused in [needs_handler, raises_engine] {
        let request = PeerRequest::decode(effect_request(refused, REMAINING), 100);
        assert!(matches!(request, Err(ReadRequestError::Malformed(_))), "{request:?}");
    }
}

#[test]
fn responses_round_trip() {
    let outcome = |refused| RecordedOutcome {
        message_id: ID,
        refused,
        payload: Bytes::from_static(b"answer"),
        version: refused.then_some(AnswerVersion { handler: 3, reply_since: 2, caller: 1 }),
        code: refused.then(|| "sold-out".into()),
        principal: None,
        tenant: None,
    };
    let fields = vec![FieldFault { field: "f".to_owned(), what: "w".to_owned() }];
    let fault = Fault::new(FaultCode::StorageFull, "full").with_fields(fields);
    for answer in [
        ForwardResponse::Completed(EncodedAnswer {
            build: 7,
            outcome: outcome(false),
            offset: Some(Offset(7)),
            stages: crate::base::telemetry::PeerStages::read(
                &[1, 0, 0, 4, 5, 6, 7, 8, 9, u32::MAX],
                true,
            ),
        }),
        ForwardResponse::Completed(EncodedAnswer {
            build: 7,
            outcome: outcome(true),
            offset: None,
            stages: None,
        }),
        ForwardResponse::failed(fault.clone()),
        ForwardResponse::retry(fault.with_outcome(Outcome::Unknown)),
        ForwardResponse::NotLeader { term: 4, leader: Some(NodeName::new("node2")) },
        ForwardResponse::NotLeader { term: 4, leader: None },
    ] {
        assert_eq!(ForwardResponse::decode(answer.clone().encode()), Ok(answer));
    }
}

#[test]
fn malformed_and_oversized_requests_are_rejected() {
    let (_, bytes) = command();
    for len in 0..bytes.len() {
        let cut = bytes.slice(..len);
        // Decoding must not panic. It need not fail: a request that is cut between two fields may still be valid.
        let _ = PeerRequest::decode(cut.clone(), 100);
        let _ = ForwardResponse::decode(cut);
    }
    // Nor may any flipped bit cause a panic.
    for index in 0..bytes.len() {
        for bit in 0..8 {
            let mut changed = bytes.to_vec();
            changed[index] ^= 1 << bit;
            let _ = PeerRequest::decode(changed.clone().into(), 100);
            let _ = ForwardResponse::decode(changed.into());
        }
    }

    assert!(PeerRequest::decode(Bytes::new(), 100).is_err());
    assert!(ForwardResponse::decode(Bytes::new()).is_err());
    let large = PeerRequest::decode(vec![0; 300 << 10].into(), 100);
    assert_eq!(large, Err(ReadRequestError::TooLarge(300 << 10, (64 << 10) + 100)));
    // The byte 8 begins field 1, which is the version of the protocol.
    for version in [1, 9] {
        let request = PeerRequest::decode(vec![8, version].into(), 100);
        assert_eq!(request, Err(ReadRequestError::UnknownVersion(version.into())));
    }
    assert!(ForwardResponse::decode(vec![8, 9].into()).is_err());
}

#[test]
fn a_single_request_cannot_use_the_limit_of_a_batch() {
    let payload = Bytes::from(vec![7; 70 << 10]);
    let context = Context::default();
    let bytes = minimal_command(&payload, &context).encode(REMAINING);
    let len = bytes.len();
    let limit = (64 << 10) + 100;
    assert_eq!(
        PeerRequest::decode(bytes.clone(), 100),
        Err(ReadRequestError::TooLarge(len, limit))
    );
    assert!(PeerRequest::decode(bytes, 70 << 10).is_ok());
}

#[test]
fn batches_round_trip_up_to_their_limit() {
    let (_, bytes) = command();
    let requests = vec![bytes; BATCH_REQUESTS_MAX];
    let batch = batch_request(requests.clone(), REMAINING);
    assert_eq!(
        IncomingRequest::decode(batch.clone(), 100),
        Ok(IncomingRequest::Batch(requests.clone()))
    );
    let within = PeerRequest::decode(batch, 100);
    assert!(matches!(within, Err(ReadRequestError::Malformed(_))), "{within:?}");
    let one_more = requests.into_iter().chain([Bytes::new()]);
    let refused = IncomingRequest::decode(batch_request(one_more, REMAINING), 100);
    assert!(matches!(refused, Err(ReadRequestError::Malformed(_))), "{refused:?}");
}

#[test]
fn a_batch_gets_one_response_for_each_request_or_one_for_all() {
    let answers = vec![Bytes::from_static(b"one"), ForwardResponse::Running.encode()];
    let bytes = batch_response(answers.clone());
    assert_eq!(responses_of(bytes.clone(), 2), Ok(answers));
    assert!(responses_of(bytes.clone(), 3).is_err());
    assert!(ForwardResponse::decode(bytes).is_err(), "a single request was sent");
    let fault = Fault::new(FaultCode::ShuttingDown, "it stops");
    let for_all = ForwardResponse::retry(fault).encode();
    assert_eq!(responses_of(for_all.clone(), 2), Ok(vec![for_all.clone(), for_all]));
    assert!(responses_of(Bytes::from_static(b"?"), 2).is_err());
}
