//! Explains failed requests. The texts of `object_store` are not shown: they have whole responses, which may repeat a
//! token.

use std::error::Error;
use std::{io, iter};

use catga_journal::ObjectError;
use object_store::RetryError;
use object_store::aws::AwsCredential;
use object_store::client::{HttpError, HttpErrorKind};

/// Longer parts of a response are cut.
const TEXT_CHARS_MAX: usize = 500;

/// What the messages about one bucket name.
#[derive(Debug)]
pub(crate) struct Explainer {
    pub(crate) server: String,
    pub(crate) bucket: String,
    /// The source of the credentials.
    pub(crate) source: &'static str,
}

impl Explainer {
    pub(crate) fn no_credentials(&self, error: &object_store::Error) -> ObjectError {
        let why = match response(error) {
            Some((status, body)) => {
                format!("status {status} {:.TEXT_CHARS_MAX$}", element(body, "Code"))
            }
            None if kind(error) == Some(HttpErrorKind::Decode) => {
                "the response is invalid".to_owned()
            }
            None => reason(error),
        };
        ObjectError::Denied(format!(
            "cannot get credentials from {}: {}",
            self.source,
            why.trim_end()
        ))
    }

    pub(crate) fn bucket_taken_for_object(&self) -> ObjectError {
        ObjectError::NoBucket(format!(
            "{} cannot list the bucket `{}`: AWS_ENDPOINT_URL must name the server without the bucket",
            self.server, self.bucket
        ))
    }

    pub(crate) fn failure(
        &self,
        error: &object_store::Error,
        used: &AwsCredential,
        is_conditional: bool,
    ) -> ObjectError {
        let Self { server, bucket, source } = self;
        if let object_store::Error::InvalidPath { source: key } = error {
            return other(format!(
                "the bucket `{bucket}` has a key that cannot be listed ({key}): delete or rename the objects there"
            ));
        }
        let Some((status, body)) = response(error) else {
            return match kind(error) {
                Some(HttpErrorKind::Request) => {
                    ObjectError::Unavailable(format!("{server} is unavailable: {}", reason(error)))
                }
                _ => other(format!("the request to {server} failed: {}", reason(error))),
            };
        };
        let said = summary(status, body, used);
        match (status, element(body, "Code")) {
            (404, "NoSuchKey") => ObjectError::NotFound,
            (404, "NoSuchBucket") => ObjectError::NoBucket(format!(
                "the bucket `{bucket}` does not exist at {server}: create it, or correct its name"
            )),
            (304 | 412, _) if is_conditional => ObjectError::Exists,
            (_, "RequestTimeTooSkewed") => {
                other(format!("{server} rejects the time of this machine ({said}): set its clock"))
            }
            (_, "InvalidObjectState") => ObjectError::Denied(format!(
                "the object is in an archive storage class ({said}): restore it there, and remove the lifecycle \
                 rule that has moved it"
            )),
            (_, "AccessDenied") => ObjectError::Denied(format!(
                "{server} denies access to the bucket `{bucket}` ({said}): check that it exists, and that the \
                 credentials from {source} may list, get, put and delete its objects. If its policy demands \
                 encryption, set AWS_SERVER_SIDE_ENCRYPTION"
            )),
            // The codes of Tencent and of Alibaba.
            (_, "PathStyleDomainForbidden" | "SecondLevelDomainForbidden") => other(format!(
                "{server} needs the bucket in the host name ({said}): set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true"
            )),
            (400, _) if body.contains("Object Lock") => other(format!(
                "the bucket `{bucket}` has Object Lock, which needs checksums ({said}): set \
                 AWS_REQUEST_CHECKSUM_CALCULATION=when_supported"
            )),
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => ObjectError::Denied(format!(
                "{server} rejects the credentials ({said}): check {source}"
            )),
            _ if is_conditional && rejects_condition(status, body) => {
                ObjectError::Unsupported(format!(
                    "{server} rejects conditional writes ({said}), without which two nodes could overwrite each \
                 other's backups: use a store that supports `If-None-Match`"
                ))
            }
            (408 | 409 | 429 | 500 | 502.., _) => {
                ObjectError::Unavailable(format!("{server} is unavailable ({said})"))
            }
            (_, "" | "AuthorizationHeaderMalformed") => other(format!(
                "{server} rejects the request ({said}): check AWS_ENDPOINT_URL and AWS_REGION"
            )),
            _ => other(format!("{server} rejects the request ({said})")),
        }
    }
}

pub(crate) fn other(why: String) -> ObjectError {
    ObjectError::Io(io::Error::other(why))
}

/// The status and the body, if the server has answered.
pub(crate) fn response(error: &object_store::Error) -> Option<(u16, &str)> {
    let error = chain(error).find_map(|cause| cause.downcast_ref::<RetryError>())?;
    Some((error.status()?.as_u16(), error.body().unwrap_or_default()))
}

/// The status, the code and the message of a response, as far as they have no secret.
pub(crate) fn summary(status: u16, body: &str, used: &AwsCredential) -> String {
    let secrets = [Some(&used.key_id), Some(&used.secret_key), used.token.as_ref()];
    let mut text = format!("status {status}");
    for part in [element(body, "Code"), element(body, "Message")] {
        if !part.is_empty()
            && !secrets.iter().flatten().any(|secret| part.contains(secret.as_str()))
        {
            text = format!("{text}, {:.TEXT_CHARS_MAX$}", part.trim_end_matches('.'));
        }
    }
    text
}

fn rejects_condition(status: u16, body: &str) -> bool {
    let body = body.to_lowercase();
    let hints = ["notimplemented", "if-none-match", "conditional"];
    status == 501 || (status == 400 && hints.iter().any(|hint| body.contains(hint)))
}

/// The text of an XML element; empty unless it is one line.
fn element<'a>(body: &'a str, name: &str) -> &'a str {
    let rest = body.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    let text = rest.split_once('<').map_or("", |(text, _)| text.trim());
    if text.contains(char::is_control) { "" } else { text }
}

fn kind(error: &object_store::Error) -> Option<HttpErrorKind> {
    chain(error).find_map(|cause| cause.downcast_ref::<HttpError>()).map(HttpError::kind)
}

fn reason(error: &object_store::Error) -> String {
    chain(error).last().map(ToString::to_string).unwrap_or_default()
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |error| (*error).source())
}
