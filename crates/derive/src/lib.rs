//! The macros of Catga. Programs use them through the crate `catga`.
//!
//! Each macro generates only impls that could be written by hand; the tests in its module show the generated
//! code. All errors of an item are reported at once, and the item itself is kept, so that one error does not
//! cause others.
//!
//! Each macro has a module with its expansion and tests, and a file with its documentation. `syntax` parses
//! attributes and impl blocks, and `fold` has the macros of aggregates, projections and tables.

mod contract;
mod domain_error;
mod event;
mod fold;
mod id;
mod index_key;
mod message;
mod past;
mod request;
mod service;
mod skipped;
mod syntax;

use proc_macro::TokenStream;

#[doc = include_str!("command.md")]
#[proc_macro_derive(Command, attributes(command))]
pub fn derive_command(input: TokenStream) -> TokenStream {
    request::command(input.into()).into()
}

#[doc = include_str!("query.md")]
#[proc_macro_derive(Query, attributes(query))]
pub fn derive_query(input: TokenStream) -> TokenStream {
    request::query(input.into()).into()
}

#[doc = include_str!("event.md")]
#[proc_macro_derive(Event, attributes(event))]
pub fn derive_event(input: TokenStream) -> TokenStream {
    event::expand(input.into()).into()
}

#[doc = include_str!("past.md")]
#[proc_macro_derive(Past, attributes(past))]
pub fn derive_past(input: TokenStream) -> TokenStream {
    past::expand(input.into()).into()
}

#[doc = include_str!("id.md")]
#[proc_macro_derive(Id, attributes(id))]
pub fn derive_id(input: TokenStream) -> TokenStream {
    id::expand(input.into()).into()
}

#[doc = include_str!("index_key.md")]
#[proc_macro_derive(IndexKey, attributes(index_key))]
pub fn derive_index_key(input: TokenStream) -> TokenStream {
    index_key::expand(input.into()).into()
}

#[doc = include_str!("domain_error.md")]
#[proc_macro_derive(DomainError, attributes(domain_error, rejection))]
pub fn derive_domain_error(input: TokenStream) -> TokenStream {
    domain_error::expand(input.into()).into()
}

#[doc = include_str!("aggregate.md")]
#[proc_macro_attribute]
pub fn aggregate(options: TokenStream, item: TokenStream) -> TokenStream {
    fold::aggregate::expand(options.into(), item.into()).into()
}

#[doc = include_str!("projection.md")]
#[proc_macro_attribute]
pub fn projection(options: TokenStream, item: TokenStream) -> TokenStream {
    fold::projection::expand(options.into(), item.into()).into()
}

#[doc = include_str!("table.md")]
#[proc_macro_attribute]
pub fn table(options: TokenStream, item: TokenStream) -> TokenStream {
    fold::table::expand(options.into(), item.into()).into()
}

#[doc = include_str!("service.md")]
#[proc_macro_attribute]
pub fn service(options: TokenStream, item: TokenStream) -> TokenStream {
    service::expand(options.into(), item.into()).into()
}

#[doc = include_str!("contract.md")]
#[proc_macro]
pub fn contract(input: TokenStream) -> TokenStream {
    contract::expand(input.into()).into()
}
