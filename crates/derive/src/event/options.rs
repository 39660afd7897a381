//! The options in `#[event(…)]`.

use proc_macro2::{Ident, Span, TokenStream};
use quote::ToTokens;
use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::{DeriveInput, LitStr, Member, Token, Type, parenthesized, token};

use crate::message::MessageOptions;
use crate::syntax::errors::Errors;
use crate::syntax::options::{paths, stored_name, value};

pub(super) const KNOWN: &[&str] = &[
    "name",
    "stream",
    "key",
    "tag",
    "ephemeral",
    "format",
    "version",
    "past",
    "past_stream",
    "retired",
];

#[derive(Default)]
pub(super) struct EventOptions {
    pub(super) message: MessageOptions,
    pub(super) stream: Option<Type>,
    pub(super) key: Option<Key>,
    pub(super) tags: Vec<Ident>,
    pub(super) past: Vec<Type>,
    pub(super) past_streams: Vec<LitStr>,
    pub(super) retired: Vec<LitStr>,
    pub(super) ephemeral: Option<Span>,
}

impl EventOptions {
    pub(super) fn read(&mut self, name: &Ident, input: ParseStream) -> syn::Result<()> {
        if self.message.read(name, input)? {
            return Ok(());
        }
        match name.to_string().as_str() {
            "stream" => self.stream = Some(value(name, input, "stream = Order")?),
            "key" => self.key = Some(value(name, input, "key = order_id")?),
            "tag" => self.tags.push(value(name, input, "tag = customer_id")?),
            "past" => self.past.push(value(name, input, "past = OrderCreatedV1")?),
            "past_stream" => {
                self.past_streams.push(stored_name(name, input, "past_stream = \"cart\"")?)
            }
            "retired" => self.retired = paths(name, input)?,
            _ => self.ephemeral = Some(name.span()),
        }
        Ok(())
    }

    pub(super) fn check(&self, item: &DeriveInput, errors: &mut Errors) {
        let ident = &item.ident;
        match (&self.ephemeral, &self.stream, &self.key) {
            (Some(ephemeral), stream, key) if stream.is_some() || key.is_some() => errors.at(
                *ephemeral,
                "an ephemeral event is not recorded, so it has neither `stream` nor `key`: leave \
                 out `ephemeral` or those",
            ),
            (Some(ephemeral), ..) if !self.tags.is_empty() => errors.at(
                *ephemeral,
                "an ephemeral event is not recorded, so no condition finds it by a `tag`: leave \
                 out `ephemeral` or the tag",
            ),
            (Some(ephemeral), ..) if !self.past.is_empty() => errors.at(
                *ephemeral,
                "an ephemeral event is not recorded, so it has no past schemas: leave out \
                 `ephemeral` or `past`",
            ),
            (None, None, Some(key)) => errors.on(
                key,
                "this event has a key and no stream: add `stream = …`, the aggregate that it \
                 belongs to",
            ),
            (None, Some(stream), None) => errors.on(
                stream,
                "this event has a stream and no key: add `key = …`, the field (or a tuple of \
                 fields) that tells one stream from another",
            ),
            (None, None, None) => errors.at(
                ident.span(),
                format!(
                    "`{ident}` is neither recorded nor ephemeral: add `stream = \
                     …, key = …` or `ephemeral` to `#[event(…)]`"
                ),
            ),
            _ => {}
        }
    }
}

/// `order_id` or `(tenant, order_id)`.
pub(super) enum Key {
    One(Member),
    Several(Punctuated<Member, Token![,]>),
}

impl Key {
    pub(super) fn fields(&self) -> Vec<&Member> {
        match self {
            Self::One(field) => vec![field],
            Self::Several(fields) => fields.iter().collect(),
        }
    }
}

impl Parse for Key {
    fn parse(input: ParseStream) -> syn::Result<Self> {
        if !input.peek(token::Paren) {
            return input.parse().map(Self::One);
        }
        let fields;
        parenthesized!(fields in input);
        Punctuated::parse_terminated(&fields).map(Self::Several)
    }
}

impl ToTokens for Key {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        match self {
            Self::One(field) => field.to_tokens(tokens),
            Self::Several(fields) => fields.to_tokens(tokens),
        }
    }
}
