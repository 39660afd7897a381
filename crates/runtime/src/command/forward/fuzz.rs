//! Fuzzes the messages between nodes: valid ones round-trip, and damaged ones cause no panic and no huge allocation.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Directive, Effect, InvalidEffect, Verdict};
use catga_fuzz::{Choices, CountingAllocator, allocated};
use catga_journal::{AnswerVersion, Committed, RecordedOutcome};
use catga_vocabulary::{
    AttemptId, Context, Fault, FaultCode, FieldFault, HashKey, MessageId, NodeName, Offset,
    Outcome, Position, SessionId, Timestamp, TraceContext,
};

use super::question::{PeerQuestion, Unanswered, question_response, read_answer};
use super::request::command::OutgoingCommand;
use super::request::{
    BATCH_REQUESTS_MAX, IncomingRequest, PeerRequest, ReadRequestError, RequestBody, batch_request,
};
use super::response::{batch_response, responses_of};
use super::{
    EncodedAnswer, ForwardResponse, ForwardedCommand, LeaderHead, OnConflict, Order, OrderVerdict,
    Placement, SentVersion, announce_request, effect_request, head_request,
};
use crate::command::admission::PayloadHashes;
use crate::command::balance::Announcement;
use crate::command::ids::session::{KEPT_MAX, SessionAcks};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const ITERATIONS: usize = 5_000;
/// The maximum size of the input of one iteration.
const BYTES: usize = 1024;

const PAYLOAD_MAX: usize = 200;

fn id(choices: &mut Choices<'_>) -> MessageId {
    MessageId::new(SessionId(choices.number()), choices.number())
}

fn context(choices: &mut Choices<'_>, id: MessageId, remaining: Duration) -> Context {
    let text = |choices: &mut Choices<'_>| choices.flip().then(|| Arc::from(choices.text(20)));
    let mut context = Context::default();
    context.message_id = Some(id);
    context.deadline = Some(remaining);
    context.key = text(choices);
    context.correlation = text(choices);
    context.principal = text(choices);
    context.tenant = text(choices);
    context.key_owner = text(choices);
    context.request.key_scope = text(choices);
    let grants = [text(choices), text(choices)];
    context.grants = grants.iter().flatten().map(|grant| &**grant).collect();
    context.causation = choices.flip().then(|| self::id(choices));
    context.trace = choices.flip().then(|| TraceContext {
        trace_id: u128::from(choices.number()) << 64 | u128::from(choices.number()),
        span_id: choices.number(),
        flags: choices.byte(),
    });
    context.after = choices.flip().then(|| Position {
        incarnation: choices.number(),
        partition: choices.number() as u32,
        offset: Offset(choices.number()),
    });
    context
}

fn command(choices: &mut Choices<'_>) -> PeerRequest {
    let id = id(choices);
    let remaining = Duration::from_micros(choices.number());
    let command = ForwardedCommand {
        cause: None,
        name: choices.text(30),
        payload: Bytes::copy_from_slice(choices.bytes(PAYLOAD_MAX)),
        hashes: PayloadHashes { exact: choices.number(), digest: choices.number() },
        keyed_hashes: choices
            .flip()
            .then(|| PayloadHashes { exact: choices.number(), digest: choices.number() }),
        id_key: HashKey([choices.number(), choices.number()]),
        id,
        at: Timestamp::from_millis(choices.number()),
        acks: SessionAcks {
            low_water: choices.number(),
            kept: (0..choices.below(6)).map(|_| choices.number()).collect(),
        },
        context: context(choices, id, remaining),
        placement: *choices.one_of(&[Placement::Leader, Placement::Any, Placement::Queue]),
        is_rejectable: choices.flip(),
        version: choices.number() as u32,
        build: 7,
    };
    PeerRequest { body: RequestBody::Command(Box::new(command)), remaining }
}

fn effect(choices: &mut Choices<'_>) -> PeerRequest {
    let message = id(choices);
    let attempt = AttemptId { message, term: choices.number(), sequence: choices.number() };
    let mut effect = Effect::new(message, attempt);
    effect.at = Timestamp::from_millis(choices.number());
    effect.directive = choices
        .flip()
        .then(|| Directive::OpenSession { node: choices.text(9), nonce: choices.number() });
    let remaining = Duration::from_micros(choices.number());
    PeerRequest { body: RequestBody::Effect(Box::new(effect)), remaining }
}

fn announcement(choices: &mut Choices<'_>) -> Option<Box<Announcement>> {
    let mut names = || (0..choices.below(3)).map(|_| choices.text(9)).collect();
    let durable = names();
    let sagas = names();
    let subscribers = names();
    let announcement = Announcement { durable, sagas, subscribers, ..Announcement::default() };
    choices.flip().then(|| Box::new(announcement))
}

/// A request of a balanced node.
fn balanced(choices: &mut Choices<'_>) -> PeerRequest {
    let body = match choices.below(3) {
        0 => RequestBody::Head(choices.text(30)),
        1 => RequestBody::Announce(announcement(choices)),
        _ => {
            let message = id(choices);
            let effect = Effect::new(message, AttemptId { message, term: 1, sequence: 2 });
            let all = [OnConflict::Stay, OnConflict::ToLeader, OnConflict::ToPeer];
            let term = choices.number();
            let on_conflict = *choices.one_of(&all);
            RequestBody::Order(Box::new(Order { effect, term, on_conflict }))
        }
    };
    PeerRequest { body, remaining: Duration::from_micros(choices.number()) }
}

fn encoded(request: &PeerRequest) -> Bytes {
    match &request.body {
        RequestBody::Command(command) => {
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
            outgoing.encode(request.remaining)
        }
        RequestBody::Effect(effect) => effect_request((**effect).clone(), request.remaining),
        RequestBody::Head(command) => head_request(command, request.remaining),
        RequestBody::Order(order) => order.clone().encode(request.remaining),
        RequestBody::Announce(own) => announce_request(own.as_deref().cloned(), request.remaining),
    }
}

fn answer_version(choices: &mut Choices<'_>) -> AnswerVersion {
    let [handler, reply_since, caller] = [(); 3].map(|()| choices.number() as u32);
    AnswerVersion { handler, reply_since, caller }
}

#[test]
fn the_version_of_an_answer_is_read_back() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let version = answer_version(&mut choices);
        let mut write = version.to_write();
        assert_eq!(AnswerVersion::of(std::slice::from_ref(&write)), Some(version));
        write.key =
            catga_vocabulary::StreamName::from_stored(format!("{}{}", write.key, choices.text(9)));
        let _ = AnswerVersion::of(&[write]);
    });
}

/// Decodes arbitrary `bytes` as a request. If they are valid, the request must keep its limits, and must be unchanged
/// after it is encoded and decoded again.
fn check_request(bytes: &Bytes) {
    let (read, took) = allocated(|| IncomingRequest::decode(bytes.clone(), PAYLOAD_MAX));
    assert!(took.largest <= 64 * bytes.len() + 1024, "{took:?} of {} bytes", bytes.len());
    match read {
        Ok(IncomingRequest::Single(request)) => {
            if let RequestBody::Command(command) = &request.body {
                assert!(command.acks.kept.len() <= KEPT_MAX);
                assert_eq!(command.context.message_id, Some(command.id));
                assert_eq!(command.context.deadline, Some(request.remaining));
            }
            assert_eq!(PeerRequest::decode(encoded(&request), PAYLOAD_MAX), Ok(request));
        }
        Ok(IncomingRequest::WallClock | IncomingRequest::Release) => {}
        Ok(IncomingRequest::Question(question)) => {
            let again = IncomingRequest::decode(question.clone().encode(), PAYLOAD_MAX);
            assert_eq!(again, Ok(IncomingRequest::Question(question)));
        }
        Ok(IncomingRequest::Batch(parts)) => {
            assert!(parts.len() <= BATCH_REQUESTS_MAX);
            let whole = PeerRequest::decode(bytes.clone(), PAYLOAD_MAX);
            assert!(matches!(whole, Err(ReadRequestError::Malformed(_))), "{whole:?}");
            for part in parts {
                let _ = PeerRequest::decode(part, PAYLOAD_MAX);
            }
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

#[test]
fn requests_round_trip_or_are_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut bytes = match choices.byte() % 4 {
            0 => Bytes::copy_from_slice(choices.rest()),
            1 => {
                let count = choices.below(5);
                let parts: Vec<_> = (0..count).map(|_| encoded(&effect(&mut choices))).collect();
                batch_request(parts, Duration::from_micros(choices.number()))
            }
            kind => {
                let make = match kind {
                    2 => command,
                    _ if choices.flip() => balanced,
                    _ => effect,
                };
                let request = make(&mut choices);
                let bytes = encoded(&request);
                assert_eq!(PeerRequest::decode(bytes.clone(), PAYLOAD_MAX), Ok(request));
                bytes
            }
        }
        .to_vec();
        choices.change(&mut bytes);
        check_request(&bytes.into());
    });
}

#[test]
fn questions_and_their_answers_round_trip_or_are_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let body = Bytes::copy_from_slice(choices.bytes(90));
        let bytes_max = choices.below(120);
        let wait = Duration::from_micros(choices.number());
        let question = PeerQuestion { name: choices.text(9), body: body.clone(), bytes_max, wait };
        let mut request = question.clone().encode().to_vec();
        let read = IncomingRequest::decode(request.clone().into(), PAYLOAD_MAX);
        assert_eq!(read, Ok(IncomingRequest::Question(question)));
        choices.change(&mut request);
        check_request(&request.into());

        let reasons = [
            Unanswered::Silent,
            Unanswered::NoOperatorRoutes,
            Unanswered::Stopping,
            Unanswered::TooLarge,
            Unanswered::Unreadable,
        ];
        let answer = if choices.flip() { Ok(body) } else { Err(*choices.one_of(&reasons)) };
        let mut response = question_response(answer.clone()).to_vec();
        assert_eq!(read_answer(response.clone().into(), usize::MAX), answer);
        choices.change(&mut response);
        assert!(
            !read_answer(response.into(), bytes_max).is_ok_and(|answer| answer.len() > bytes_max)
        );
    });
}

/// A response of any kind.
fn answer(choices: &mut Choices<'_>) -> ForwardResponse {
    let fault = |choices: &mut Choices<'_>| {
        let codes = [FaultCode::InvalidMessage, FaultCode::StorageFull, FaultCode::Internal];
        let field = |choices: &mut Choices<'_>| FieldFault {
            field: choices.text(9),
            what: choices.text(9),
        };
        let fields = (0..choices.below(4)).map(|_| field(choices)).collect();
        let fault = Fault::new(*choices.one_of(&codes), choices.text(30)).with_fields(fields);
        fault.with_outcome(*choices.one_of(&[Outcome::Unknown, Outcome::NotExecuted]))
    };
    let head = |choices: &mut Choices<'_>| LeaderHead {
        term: choices.number(),
        applied: choices.number(),
        time_ms: choices.number(),
        sends: choices.number(),
        has_handler: choices.flip(),
    };
    match choices.byte() % 8 {
        5 => ForwardResponse::Head(head(choices)),
        6 => ForwardResponse::Announced {
            announcement: announcement(choices),
            head: choices.flip().then(|| head(choices)),
        },
        7 => {
            let offset = Offset(choices.number());
            let condition = choices.number() as u32;
            let verdict = *choices.one_of(&[
                Verdict::Counted { offset },
                Verdict::Duplicate { of: offset },
                Verdict::Conflict { condition, at: offset },
                Verdict::Invalid(InvalidEffect::Expired),
                Verdict::Invalid(InvalidEffect::PayloadMismatch),
                Verdict::Invalid(InvalidEffect::EngineVersion),
            ]);
            ForwardResponse::Ordered(OrderVerdict {
                committed: Committed::new(verdict, Offset(choices.number())),
                queue_at: choices.flip().then(|| NodeName::new(choices.text(9))),
            })
        }
        0 => ForwardResponse::failed(fault(choices)),
        1 => ForwardResponse::retry(fault(choices)),
        2 => ForwardResponse::Running,
        3 => ForwardResponse::NotLeader {
            term: choices.number(),
            leader: choices.flip().then(|| NodeName::new(choices.text(9))),
        },
        _ => ForwardResponse::Completed(EncodedAnswer {
            build: 7,
            outcome: RecordedOutcome {
                message_id: id(choices),
                refused: choices.flip(),
                payload: Bytes::copy_from_slice(choices.bytes(90)),
                version: choices.flip().then(|| answer_version(choices)),
                code: choices.flip().then(|| choices.text(20).into()),
                principal: None,
                tenant: None,
            },
            offset: choices.flip().then(|| Offset(choices.number())),
            stages: choices.flip().then(|| [choices.number() as u32; 10]).and_then(|micros| {
                crate::base::telemetry::PeerStages::read(&micros, choices.flip())
            }),
        }),
    }
}

#[test]
fn responses_round_trip_or_are_rejected() {
    catga_fuzz::target!(ITERATIONS, BYTES, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let count = choices.below(5);
        let mut bytes = match choices.byte() % 4 {
            0 => Bytes::copy_from_slice(choices.rest()),
            1 => {
                let parts: Vec<_> = (0..count).map(|_| answer(&mut choices).encode()).collect();
                let bytes = batch_response(parts.clone());
                assert_eq!(responses_of(bytes.clone(), count), Ok(parts));
                bytes
            }
            _ => {
                let answer = answer(&mut choices);
                assert_eq!(ForwardResponse::decode(answer.clone().encode()), Ok(answer.clone()));
                answer.encode()
            }
        }
        .to_vec();
        choices.change(&mut bytes);
        let bytes = Bytes::from(bytes);
        let (read, took) = allocated(|| ForwardResponse::decode(bytes.clone()));
        assert!(took.largest <= 64 * bytes.len() + 1024, "{took:?} of {} bytes", bytes.len());
        match &read {
            Ok(answer) => {
                assert_eq!(ForwardResponse::decode(answer.clone().encode()).as_ref(), Ok(answer))
            }
            Err(why) => assert!(!why.is_empty()),
        }
        match responses_of(bytes, count) {
            Ok(parts) => assert_eq!(parts.len(), count, "one for each request"),
            Err(why) => assert!(read.is_err() && !why.is_empty(), "{why}"),
        }
    });
}
