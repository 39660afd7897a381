//! Builds a message from the body, the path and the query string of a request.

pub(crate) mod draft;
pub(crate) mod json_with_params;
pub(crate) mod watch;
mod whole_numbers;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;

use catga_host::without_mark;
use catga_vocabulary::{Decryption, FieldFaults};
use serde::de::IgnoredAny;
use serde_json::Error;

use self::draft::{Draft, Source};
use self::json_with_params::JsonWithParams;
use self::watch::{HIDES_KEYS, Watch, unknown_field};
use crate::base::invalid::Invalid;
use crate::request::fields::Fields;
use crate::request::params::Params;
use crate::request::params::param_value::ParamValue;
use crate::request::spelling::{is_alike, misspelt_in_json};

/// The most unknown parameters whose spelling is checked, since each is compared with all others.
const UNKNOWN_MAX: usize = 100;

/// Reads a message that is a list of `texts`; false if that fails.
pub(crate) fn from_texts(draft: &mut dyn Draft, fields: &Fields, texts: &[String]) -> bool {
    let Ok(json) = serde_json::to_vec(texts) else { return false };
    let mut json = serde_json::Deserializer::from_slice(&json);
    decode(draft, Source::Body(&mut json), &Watch::new(fields)).is_ok()
}

/// Reads a message from the parameters of its path; false if that fails. [`read`] then reports why.
///
/// The route's own parameters are fields of the message: that was checked when the routes were built.
pub(crate) fn from_path<'p>(
    draft: &mut dyn Draft,
    fields: &'p Fields,
    path: impl Iterator<Item = (&'p str, &'p str)>,
) -> bool {
    let mut values = path.map(|(name, text)| (name, ParamValue::one(fields, name, text)));
    decode(draft, Source::Params(&mut values), &Watch::new(fields)).is_ok()
}

/// True if the message would reject the parameter `name` as unknown. Only serde knows the aliases of a field.
pub(crate) fn lacks(draft: &mut dyn Draft, fields: &Fields, name: &str, text: &str) -> bool {
    let found = RefCell::default();
    let watch = Watch { unknown: Some(&found), ..Watch::new(fields) };
    let mut alone = std::iter::once((name, ParamValue::one(fields, name, text)));
    let read = decode(draft, Source::Params(&mut alone), &watch);
    read.is_err_and(|error| error.to_string().starts_with(&format!("unknown field `{name}`")))
        || found.take().iter().any(|unknown| unknown.field.as_deref() == Some(name))
}

/// Reads a message from a body and the parameters of the path or the query string. True if it is valid.
///
/// A valid message is parsed once. After a failure it is parsed again, to report all errors. `required` lists the
/// required fields if the message is an object. A non-object body is then rejected: serde would read an array by field
/// order, which the next release may change.
pub(crate) fn read(
    draft: &mut dyn Draft,
    body: &[u8],
    params: &Params<'_>,
    required: Option<&[String]>,
    invalid: &mut Vec<Invalid>,
) -> bool {
    // A parser may ignore the byte-order mark (RFC 8259, 8.1).
    let body = without_mark(body);
    if required.is_some() && !body.is_empty() && !begins_an_object(body) {
        invalid.push(not_an_object(body));
        return false;
    }
    let found = RefCell::default();
    match attempt(draft, body, params, &found, None) {
        Ok(()) => {
            // Libraries and advertisers add parameters to a URL: unknown ones are no error.
            if params.is_query {
                let ignored = found.into_inner();
                params.reject_not_utf8(&ignored, invalid);
                if !params.ignores_unknown_fields {
                    invalid.extend(
                        misspelt_param(draft, params).or_else(|| misspelt_within(params, &ignored)),
                    );
                }
            } else {
                invalid.append(&mut found.into_inner());
            }
            if invalid.is_empty() {
                return true;
            }
            // The node would run these checks, but the invalid request never reaches it.
            let mut faults = FieldFaults::default();
            draft.check(&mut faults);
            let faults = faults.into_vec();
            invalid.extend(faults.into_iter().map(|fault| Invalid::field(fault.field, fault.what)));
        }
        Err(_) => match whole_numbers::as_integers(body) {
            Some(body) => return read(draft, &body, params, required, invalid),
            None => diagnose(draft, body, params, required.unwrap_or_default(), invalid),
        },
    }
    false
}

/// Finds an ignored parameter that is a field in another spelling. If serde accepts it twice, it has ignored it.
fn misspelt_param(draft: &mut dyn Draft, params: &Params<'_>) -> Option<Invalid> {
    params.unknown().take(UNKNOWN_MAX).find_map(|(name, value)| {
        let field =
            params.fields.meant_by(name).filter(|field| params.get(field) != params.get(name))?;
        let mut twice = params.iter().chain([(name, value)]);
        let read = decode(draft, Source::Params(&mut twice), &Watch::new(params.fields));
        read.is_ok().then(|| Invalid::misspelt(name, field))
    })
}

/// Finds a misspelt field within the JSON of a parameter.
fn misspelt_within(params: &Params<'_>, ignored: &[Invalid]) -> Option<Invalid> {
    ignored.iter().take(UNKNOWN_MAX).filter_map(|unknown| unknown.field.as_deref()).find_map(
        |path| {
            if params.get(path).is_some() {
                return None;
            }
            let (_, name) = path.rsplit_once('.')?;
            let field = params
                .fields
                .spellings
                .iter()
                .find(|field| *field != name && is_alike(field, name))?;
            Some(Invalid::misspelt(path, field))
        },
    )
}

/// Finds a misspelt field in a body that was [`read`].
pub(crate) fn misspelt_field(
    draft: &mut dyn Draft,
    body: &[u8],
    params: &Params<'_>,
) -> Option<Invalid> {
    if params.fields.spellings.is_empty() {
        return None;
    }
    let draft = RefCell::new(draft);
    let is_readable = |json: &str| {
        let integers = whole_numbers::as_integers(json.as_bytes());
        let json = integers.as_deref().unwrap_or(json.as_bytes());
        attempt(&mut **draft.borrow_mut(), json, params, &RefCell::default(), None).is_ok()
    };
    let json = str::from_utf8(without_mark(body)).ok()?;
    let misspelt = misspelt_in_json(json, &params.fields.spellings, &is_readable)?;
    // A flattened map gets the names that are no fields, so they are not ignored.
    (!params.fields.takes(misspelt.field.as_deref()?)).then_some(misspelt)
}

/// True if a message that was [`read`] has taken the value that `params` give to `name`.
///
/// serde refuses a field that is given twice, also by an alias, and skips an unknown name any number of times. The
/// JSON of the message would not tell: it lacks a password, and may skip a `None`.
pub(crate) fn reads_field(
    draft: &mut dyn Draft,
    body: &[u8],
    params: &Params<'_>,
    name: &str,
) -> bool {
    let mut twice = params.clone();
    twice.nulls.push(name);
    let body = without_mark(body);
    // `read` may have needed `1` in place of `1.0`, and the error of that number would prove nothing.
    let integers = whole_numbers::as_integers(body);
    let mut bodies = [Some(body), integers.as_deref()].into_iter().flatten();
    bodies.all(|body| attempt(draft, body, &twice, &RefCell::default(), None).is_err())
}

fn begins_an_object(body: &[u8]) -> bool {
    body.trim_ascii_start().first() == Some(&b'{')
}

/// Reports the type of a body that is not an object.
#[cold]
fn not_an_object(body: &[u8]) -> Invalid {
    match serde_json::from_slice::<IgnoredAny>(body) {
        Err(error) => not_json(body, &error),
        Ok(_) => {
            let is = match body.trim_ascii_start().first() {
                Some(b'[') => "an array",
                Some(b'"') => "a string",
                Some(b't' | b'f') => "a boolean",
                Some(b'n') => "null",
                _ => "a number",
            };
            Invalid::body(format!(
                "the body must be an object of the message's fields, and is {is}"
            ))
        }
    }
}

fn not_json(body: &[u8], error: &Error) -> Invalid {
    // UTF-16 without a mark is valid UTF-8, with NULs between its letters.
    if str::from_utf8(body).is_err() || body.contains(&0) {
        return Invalid::malformed("the body is not JSON: it is not text in UTF-8");
    }
    Invalid::malformed(format!("the body is not JSON: {error}"))
}

/// Reads once. Errors that do not prevent reading go to `found`.
fn attempt(
    draft: &mut dyn Draft,
    body: &[u8],
    params: &Params<'_>,
    found: &RefCell<Vec<Invalid>>,
    place: Option<&OnceCell<String>>,
) -> Result<(), Error> {
    // An unknown parameter of a query is no error, but is noted since it need not be UTF-8.
    let notes_unknown = params.is_query || !params.ignores_unknown_fields;
    let watch = Watch { fields: params.fields, unknown: notes_unknown.then_some(found), place };
    // serde reads no unit struct from an object.
    let is_ignored = params.ignores_all_fields() && begins_an_object(body);
    if is_ignored {
        serde_json::from_slice::<IgnoredAny>(body)?;
    }
    if body.is_empty() || is_ignored {
        return decode(draft, Source::Params(&mut params.iter()), &watch);
    }
    let mut json = serde_json::Deserializer::from_slice(body);
    let source = if params.given.is_empty() && params.nulls.is_empty() {
        Source::Body(&mut json)
    } else {
        Source::BodyAndPath(JsonWithParams { json: &mut json, params, contradictions: found })
    };
    decode(draft, source, &watch)?;
    json.end()
}

fn decode(draft: &mut dyn Draft, source: Source<'_, '_>, watch: &Watch<'_>) -> Result<(), Error> {
    HIDES_KEYS.set(false);
    Decryption::refuse_in(|| draft.decode(source, watch))
}

/// Reports all errors of a message that cannot be read.
#[cold]
fn diagnose(
    draft: &mut dyn Draft,
    body: &[u8],
    params: &Params<'_>,
    required: &[String],
    invalid: &mut Vec<Invalid>,
) {
    let found = RefCell::default();
    let place = OnceCell::new();
    let Err(error) = attempt(draft, body, params, &found, Some(&place)) else { return };
    if !params.is_query {
        invalid.append(&mut found.into_inner());
    }
    if error.is_syntax() || error.is_eof() {
        invalid.push(not_json(body, &error));
        return;
    }
    // Reading stops at the first missing field; this finds all on the outermost level.
    let body = serde_json::from_slice(body);
    let object: BTreeMap<String, IgnoredAny> = body.unwrap_or_default();
    let is_given = |field: &String| {
        object.contains_key(field) || params.get(field).is_some() || params.is_filled(field)
    };
    let missing: Vec<_> = required.iter().filter(|field| !is_given(field)).collect();
    let path = place.get().map_or(".", String::as_str);
    let reason = error.to_string();
    if params.is_query && (!missing.is_empty() || missing_field(&reason).is_some()) {
        report_unknown(draft, params, invalid);
    }
    match (missing_field(&reason), path) {
        (Some(field), ".") if missing.iter().any(|missing| *missing == field) => {}
        (Some(field), ".") => invalid.push(Invalid::field(field, "is required")),
        (Some(field), _) => invalid.push(Invalid::field(format!("{path}.{field}"), "is required")),
        (None, ".") => invalid.push(Invalid::body(reason)),
        (None, _) => invalid.push(Invalid::field(path, reason)),
    }
    invalid.extend(missing.into_iter().map(|field| Invalid::field(field, "is required")));
}

/// Reports the unknown parameters of a query that lacks a field: one of them may be misspelt.
#[cold]
fn report_unknown(draft: &mut dyn Draft, params: &Params<'_>, invalid: &mut Vec<Invalid>) {
    if params.has_flattened() {
        invalid.extend(params.unknown().map(|(name, _)| unknown_field(name.to_owned())));
        return;
    }
    // Only serde knows the aliases of a field.
    let found = RefCell::default();
    let watch = Watch { unknown: Some(&found), ..Watch::new(params.fields) };
    drop(decode(draft, Source::Params(&mut params.unknown()), &watch));
    invalid.append(&mut found.into_inner());
}

/// The missing field that an error of serde names, if it names one.
fn missing_field(reason: &str) -> Option<&str> {
    let (field, _) = reason.strip_prefix("missing field `")?.split_once('`')?;
    Some(field)
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::{DecodeError, EncodeError, Format, Message};
    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};

    use super::draft::DraftOf;
    use super::*;

    struct NoFormat;

    impl Format for NoFormat {
        const NAME: &'static str = "none";

        fn encode<T: Serialize + ?Sized>(_: &T, _: &mut Vec<u8>) -> Result<(), EncodeError> {
            Ok(())
        }

        fn decode<T: DeserializeOwned>(_: &[u8]) -> Result<T, DecodeError> {
            Err(DecodeError::new("nothing"))
        }
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Order {
        order_id: String,
        #[serde(default)]
        items: Vec<Item>,
        note: Option<String>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Item {
        unit_price: u32,
    }

    impl Message for Order {
        const NAME: &'static str = "order";
        type Format = NoFormat;

        fn check(&self, faults: &mut FieldFaults) {
            if self.order_id.is_empty() {
                faults.add("orderId", "must not be empty");
            }
        }
    }

    /// The errors of a body and a path, or the message that they give.
    fn check(body: &str, params: &[(&'static str, &'static str)]) -> Result<Order, Vec<String>> {
        let params = params.iter().map(|(name, text)| ((*name).into(), (*text).into()));
        let fields = Fields::default();
        let mut invalid = Vec::new();
        let params = Params::of_command(&fields, params.collect());
        let required = ["orderId".to_owned()];
        let mut draft = DraftOf::<Order>::with_body();
        let is_valid = read(&mut draft, body.as_bytes(), &params, Some(&required), &mut invalid);
        let order = if is_valid { draft.message } else { None };
        order.ok_or_else(|| invalid.iter().map(Invalid::sentence).collect())
    }

    /// A body, the parameters of the path, and the expected errors.
    type Case = (&'static str, &'static [(&'static str, &'static str)], &'static [&'static str]);

    fn order(order_id: &str) -> Order {
        Order { order_id: order_id.to_owned(), items: Vec::new(), note: None }
    }

    #[test]
    fn a_message_is_read_from_body_and_path() {
        assert_eq!(check(r#"{"orderId":"7"}"#, &[]), Ok(order("7")));
        assert_eq!(check(r#"{"note":null}"#, &[("orderId", "7")]), Ok(order("7")));
        assert_eq!(check("", &[("orderId", "7")]), Ok(order("7")));
        assert_eq!(check(r#"{"orderId":"7"}"#, &[("orderId", "7")]), Ok(order("7")));
        let full = check(r#"{"items":[{"unitPrice":1}],"note":"a"}"#, &[("orderId", "7")]);
        assert_eq!(full.map(|order| order.items), Ok(vec![Item { unit_price: 1 }]));
    }

    #[test]
    fn a_body_that_is_not_an_object_is_rejected() {
        for (body, is) in [
            (r#"["7",[],null]"#, "an array"),
            ("\n [\"7\",[],null]", "an array"),
            ("\"7\"", "a string"),
            ("null", "null"),
            ("false", "a boolean"),
            ("-7", "a number"),
        ] {
            for params in [&[] as &[_], &[("orderId", "7")]] {
                let expected =
                    format!("the body must be an object of the message's fields, and is {is}");
                assert_eq!(check(body, params), Err(vec![expected]), "{body}");
            }
        }
        let eof = "the body is not JSON: EOF while parsing a list at line 1 column 1";
        assert_eq!(check("[", &[]), Err(vec![eof.to_owned()]));
        assert_eq!(check("\r\n\t {\"orderId\":\"7\"}", &[]), Ok(order("7")));
        // A message without required fields may have any type.
        let mut invalid = Vec::new();
        let fields = Fields::default();
        let nothing = Params::of_command(&fields, Vec::new());
        let mut draft = DraftOf::<Order>::with_body();
        assert!(read(&mut draft, br#"["7",[],null]"#, &nothing, None, &mut invalid));
        assert_eq!(draft.message, Some(order("7")));
        assert!(!read(&mut draft, br#"["7",[{}],null]"#, &nothing, None, &mut invalid));
        assert_eq!(invalid[0].sentence(), "[1][0].unitPrice: is required");
    }

    #[test]
    fn all_errors_are_reported_together() {
        let cases: &[Case] = &[
            (
                r#"{"items":[{"unitPrice":1,"x":2}],"y":{},"orderId":""}"#,
                &[],
                &[
                    "items[0].x: is not a field of this message",
                    "y: is not a field of this message",
                    "orderId: must not be empty",
                ],
            ),
            (
                r#"{"orderId":"8"}"#,
                &[("orderId", "7")],
                &["orderId: the path says `7`, and the body says `\"8\"`"],
            ),
            (
                r#"{"z":1,"items":[{"unitPrice":-1}]}"#,
                &[],
                &[
                    "z: is not a field of this message",
                    "items[0].unitPrice: invalid value: integer `-1`, expected u32 at line 1 \
                     column 31",
                    "orderId: is required",
                ],
            ),
            ("", &[], &["orderId: is required"]),
            (
                r#"{"n\u006fte":true}"#,
                &[("orderId", "7")],
                &["note: invalid type: boolean `true`, expected a string at line 1 column 17"],
            ),
            (r#"{"items":[{}]}"#, &[("orderId", "7")], &["items[0].unitPrice: is required"]),
            ("{", &[], &["the body is not JSON: EOF while parsing an object at line 1 column 1"]),
            (
                r#"{"orderId":"7"} x"#,
                &[],
                &["the body is not JSON: trailing characters at line 1 column 17"],
            ),
        ];
        for (body, params, expected) in cases {
            let found = check(body, params).expect_err(body);
            assert_eq!(&found, expected, "{body}");
        }
    }
}
