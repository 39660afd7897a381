//! Reads the options of `#[subscriber(…)]`.

use proc_macro2::TokenStream;
use syn::spanned::Spanned;
use syn::{Attribute, Expr, LitInt, LitStr, Meta};

use crate::syntax::errors::Errors;
use crate::syntax::options::{Options, seconds, stored_name, value};

/// Which nodes deliver an event.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Each {
    Node,
    Cluster,
}

/// Where a new subscriber begins.
#[derive(Clone, Copy)]
pub(super) enum StartFrom {
    Now,
    Start,
}

/// What happens to the later events of a stream after a dead letter.
#[derive(Clone, Copy)]
pub(super) enum OnFailure {
    Park,
    Pass,
}

/// The options of `#[subscriber(…)]`.
#[derive(Default)]
pub(super) struct SubscriberSettings {
    pub(super) name: Option<LitStr>,
    pub(super) each: Option<Each>,
    pub(super) from: Option<StartFrom>,
    pub(super) imported_events: bool,
    pub(super) on_failure: Option<OnFailure>,
    pub(super) retry: Option<Expr>,
    pub(super) or_else: Option<Expr>,
    pub(super) attempt_timeout: Option<u64>,
    pub(super) concurrency: Option<usize>,
    pub(super) past_name: Option<LitStr>,
    pub(super) is_complete: bool,
}

impl SubscriberSettings {
    pub(super) fn read(attribute: &Attribute, errors: &mut Errors) -> Self {
        let mut settings = Self::default();
        // Checked after all options are parsed.
        let mut policy: Option<LitStr> = None;
        let known = &[
            "name",
            "each",
            "from",
            "on_failure",
            "retry",
            "attempt_timeout",
            "concurrency",
            "past_name",
            "imported_events",
            "or_else",
        ];
        let mut options = Options::new("subscriber", known);
        if let Meta::NameValue(pair) = &attribute.meta {
            errors.on(pair, "write `#[subscriber(name = \"…\")]`");
            return settings;
        }
        let tokens = match &attribute.meta {
            Meta::List(list) => list.tokens.clone(),
            _ => TokenStream::new(),
        };
        options.read(tokens, errors, |option, input| {
            match option.to_string().as_str() {
                "name" => {
                    let name = stored_name(option, input, "name = \"confirm-by-mail\"")?;
                    settings.name = Some(name);
                }
                "each" => settings.each = Some(each(&value(option, input, "each = \"node\"")?)?),
                "imported_events" => settings.imported_events = true,
                "on_failure" => {
                    let text = value(option, input, "on_failure = \"park\"")?;
                    settings.on_failure = Some(on_failure(&text)?);
                    policy = Some(text);
                }
                "retry" => {
                    let like = "retry = Retry::fixed(3, Duration::from_secs(2))";
                    settings.retry = Some(value(option, input, like)?);
                }
                "or_else" => {
                    let like = "or_else = |event: &Issued| MarkFailed { invoice: event.invoice }";
                    settings.or_else = Some(value(option, input, like)?);
                }
                "attempt_timeout" => match seconds(option, input)? {
                    0 => {
                        let message = "an attempt needs some time: `attempt_timeout = \"20m\"`";
                        return Err(syn::Error::new(option.span(), message));
                    }
                    seconds => settings.attempt_timeout = Some(seconds),
                },
                "concurrency" => {
                    let number = value(option, input, "concurrency = 32")?;
                    settings.concurrency = Some(concurrency(&number)?);
                }
                "past_name" => {
                    settings.past_name = Some(stored_name(option, input, "past_name = \"mail\"")?);
                }
                _ => settings.from = Some(from(&value(option, input, "from = \"now\"")?)?),
            }
            Ok(())
        });
        settings.is_complete = options.has("each") && options.has("from");
        settings.check(attribute, &options, policy, errors);
        settings
    }

    /// Reports the options that are missing, or do not fit together.
    fn check(
        &self,
        attribute: &Attribute,
        options: &Options,
        policy: Option<LitStr>,
        errors: &mut Errors,
    ) {
        if !options.has("name") {
            errors.at(
                attribute.path().span(),
                "this subscriber has no name: write `#[subscriber(name = \"…\")]`; its place in \
                 the journal is stored under it",
            );
        }
        if let Some(policy) = policy
            && self.each != Some(Each::Cluster)
        {
            errors.on(
                &policy,
                "only an `each = \"cluster\"` subscriber has dead letters; with `each = \"node\"` \
                 it pauses at an event that fails too often",
            );
        }
        if self.each == Some(Each::Cluster) && !options.has("from") {
            errors.at(
                attribute.path().span(),
                "say where this subscriber begins when it is first started: `from = \"now\"`, or \
                 \"start\"",
            );
        }
        if options.has("attempt_timeout") && !options.has("each") {
            errors.at(
                attribute.path().span(),
                "`attempt_timeout` is for subscribers of recorded events, which say `each`; an \
                 ephemeral event is delivered within the call that publishes it",
            );
        }
        if options.has("retry") && !options.has("each") {
            let message = "`retry` is for subscribers of recorded events, which say `each`; an \
                           ephemeral event is delivered once";
            errors.at(attribute.path().span(), message);
        }
        if options.has("or_else") && self.each != Some(Each::Cluster) {
            let message = "`or_else` needs `each = \"cluster\"` and a recorded event, since only then \
                           can the follow-up run exactly once; otherwise handle the error in the \
                           method";
            errors.at(attribute.path().span(), message);
        }
        if options.has("concurrency") && self.each != Some(Each::Cluster) {
            let message = "only an `each = \"cluster\"` subscriber has a `concurrency`";
            errors.at(attribute.path().span(), message);
        }
        if options.has("past_name") && !options.has("each") {
            let message = "`past_name` is for subscribers of recorded events, which say `each`";
            errors.at(attribute.path().span(), message);
        }
    }
}

fn concurrency(number: &LitInt) -> syn::Result<usize> {
    let message = "a subscriber handles 1 to 1024 streams at once: `concurrency = 32`";
    let streams = number.base10_parse().ok().filter(|count| (1..=1024).contains(count));
    streams.ok_or_else(|| syn::Error::new(number.span(), message))
}

fn each(each: &LitStr) -> syn::Result<Each> {
    match each.value().as_str() {
        "node" => Ok(Each::Node),
        "cluster" => Ok(Each::Cluster),
        _ => Err(syn::Error::new(
            each.span(),
            "each node gets every event, `each = \"node\"`, or one node of the cluster, \
             `each = \"cluster\"`",
        )),
    }
}

fn on_failure(on_failure: &LitStr) -> syn::Result<OnFailure> {
    match on_failure.value().as_str() {
        "park" => Ok(OnFailure::Park),
        "pass" => Ok(OnFailure::Pass),
        _ => Err(syn::Error::new(
            on_failure.span(),
            "behind a dead letter the events of its stream wait, `on_failure = \"park\"`, or pass, \
             `on_failure = \"pass\"`",
        )),
    }
}

fn from(from: &LitStr) -> syn::Result<StartFrom> {
    match from.value().as_str() {
        "now" => Ok(StartFrom::Now),
        "start" => Ok(StartFrom::Start),
        _ => Err(syn::Error::new(
            from.span(),
            "a new subscriber begins with the next event, `from = \"now\"`, or with the first of \
             the journal, `from = \"start\"`",
        )),
    }
}
