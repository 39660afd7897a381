//! Fuzz targets and tests of the formats of requests and answers.

use bytes::Bytes;
use catga_calls::header;
use catga_fuzz::Choices;
use catga_vocabulary::{Context, EncodedRejection, Fault, FaultCode, Offset, Outcome, Position};

use super::answer::{CallAnswer, Rejected, Said};
use super::request::{self, CallHeaders};
use crate::command::jobs::GotEvents;

#[test]
fn the_user_of_a_call_crosses_unchanged_and_a_malformed_header_is_named() {
    const NAMES: [&str; 7] = [
        header::KEY,
        header::VERSION,
        header::JOB_SINCE,
        header::TENANT,
        header::CAUSE,
        header::READ,
        header::DEADLINE,
    ];
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut context = Context::default();
        context.principal = choices.flip().then(|| choices.text(20).into());
        context.tenant = choices.flip().then(|| choices.text(20).into());
        context.correlation = choices.flip().then(|| format!("<{}>", choices.text(20)).into());
        let mut headers = request::new("a.b", 3, Bytes::new(), &context).headers;
        let read = CallHeaders::read(&headers).expect("it is well-formed");
        assert_eq!((read.context, read.version, read.is_json), (context, 3, false));
        headers.set(*choices.one_of(&NAMES), choices.text(20));
        if let Err(fault) = CallHeaders::read(&headers) {
            assert!(NAMES.iter().any(|name| fault.message().contains(name)), "{fault}");
        }
    });
}

#[test]
fn a_principal_or_a_tenant_above_its_limit_is_refused() {
    for (name, limit) in [(header::PRINCIPAL, 510), (header::TENANT, 255)] {
        let mut headers = request::new("a.b", 1, Bytes::new(), &Context::default()).headers;
        headers.set(name, "%2E".repeat(limit));
        assert!(CallHeaders::read(&headers).is_ok(), "{name}");
        headers.set(name, "a".repeat(limit + 1));
        let fault = CallHeaders::read(&headers).map(drop).expect_err(name);
        assert_eq!(fault.message(), format!("the header `{name}` must be at most {limit} bytes"));
    }
}

#[test]
fn an_answer_crosses_unchanged_and_a_changed_problem_is_no_reply() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let outcome = *choices.one_of(&[Outcome::NotExecuted, Outcome::Unknown]);
        let fault =
            Fault::new(*choices.one_of(FaultCode::ALL), choices.text(30)).with_outcome(outcome);
        let payload = Bytes::copy_from_slice(choices.bytes(30));
        let all = [
            Said::Reply(payload.clone()),
            Said::Rejection(EncodedRejection { payload, code: Some("no".into()) }),
            Said::Fault(fault),
            Said::Withdrawn,
        ];
        let position = Position {
            incarnation: choices.number(),
            partition: 0,
            offset: Offset(choices.number()),
        };
        let said = choices.one_of(&all).clone();
        let recorded_at = choices.flip().then_some(position);
        let answer = CallAnswer {
            has_side_effects: choices.flip() && !matches!(said, Said::Reply(_)),
            said,
            recorded_at,
            saga_begun: recorded_at.map(|position| position.offset.0 / 2),
            is_external: choices.flip(),
            postponed: choices
                .flip()
                .then(|| std::time::Duration::from_millis(choices.below(9) as u64)),
            got: if choices.flip() { GotEvents::unknown() } else { GotEvents::default() },
        };
        let rejected = Rejected {
            code: "no",
            text: choices.text(30),
            status: 409,
            is_transient: false,
            value: None,
        };
        let mut response = answer.clone().into_response(false, Some(rejected));
        assert_eq!(CallAnswer::read("a.b", response.clone()), Ok(answer));
        let status = response.status;
        let mut body = response.body.to_vec();
        choices.change(&mut body);
        response.body = body.into();
        let is_reply = matches!(
            CallAnswer::read("a.b", response),
            Ok(CallAnswer { said: Said::Reply(_), .. })
        );
        assert_eq!(is_reply, status == 200);
    });
}

#[test]
fn only_an_export_can_say_that_a_person_is_erased() {
    let erased = CallAnswer::unrecorded(Said::Reply(super::decryption::encode_reply(None)));
    let read = |response| CallAnswer::read(super::decryption::NAME, response);
    assert_eq!(read(erased.clone().into_response(false, None)), Ok(erased));
    assert!(read(catga_calls::CallResponse { status: 200, ..Default::default() }).is_err());
}
