//! `#[derive(Command)]` and `#[derive(Query)]`.

use proc_macro2::{Ident, TokenStream};
use quote::{quote, quote_spanned};
use syn::parse::ParseStream;
use syn::spanned::Spanned;
use syn::{Attribute, Data, DeriveInput, LitStr, Type};

use crate::message::MessageOptions;
use crate::past::{check_past, schemas_constant};
use crate::skipped::{check_skipped, fields_of};
use crate::syntax::errors::Errors;
use crate::syntax::options::{Options, or_default, paths, paths_constant, value, word};

const LEVELS: &[&str] = &["Local", "Session", "Linearizable"];

#[derive(Default)]
struct RequestOptions {
    message: MessageOptions,
    reply: Option<Type>,
    error: Option<Type>,
    level: Option<Ident>,
    past: Vec<Type>,
    past_replies: Vec<Type>,
    retired: Vec<LitStr>,
    retired_reply: Vec<LitStr>,
    retired_error: Vec<LitStr>,
    has_public_reply: bool,
}

impl RequestOptions {
    fn read(&mut self, name: &Ident, input: ParseStream) -> syn::Result<()> {
        if self.message.read(name, input)? {
            return Ok(());
        }
        match name.to_string().as_str() {
            "reply" => self.reply = Some(value(name, input, "reply = Order")?),
            "error" => self.error = Some(value(name, input, "error = OrderError")?),
            "past" => self.past.push(value(name, input, "past = CreateOrderV1")?),
            "past_reply" => self.past_replies.push(value(name, input, "past_reply = OrderV1")?),
            "retired" => self.retired = paths(name, input)?,
            "retired_reply" => self.retired_reply = paths(name, input)?,
            "retired_error" => self.retired_error = paths(name, input)?,
            "public_reply" => self.has_public_reply = true,
            _ => self.level = Some(word(name, input, LEVELS)?),
        }
        Ok(())
    }
}

pub(crate) fn command(input: TokenStream) -> TokenStream {
    let known = &[
        "name",
        "reply",
        "error",
        "check",
        "format",
        "version",
        "past",
        "past_reply",
        "retired",
        "retired_reply",
        "retired_error",
        "public_reply",
    ];
    expand(
        input,
        Options::new("command", known).repeatable(&["past", "past_reply"]),
        |root, ident, _| {
            quote! {
                #[automatically_derived]
                impl #root::Command for #ident {}
            }
        },
    )
}

pub(crate) fn query(input: TokenStream) -> TokenStream {
    let known = &["name", "reply", "error", "level", "check", "format", "version"];
    expand(input, Options::new("query", known), |root, ident, level| {
        let level = level.map(|level| {
            quote! {
                const LEVEL: #root::read_models::ReadLevel = #root::read_models::ReadLevel::#level;
                const NAMES_LEVEL: bool = true;
            }
        });
        quote! {
            #[automatically_derived]
            impl #root::Query for #ident { #level }
        }
    })
}

fn expand(
    input: TokenStream,
    mut attribute: Options,
    marker: impl FnOnce(&TokenStream, &Ident, Option<&Ident>) -> TokenStream,
) -> TokenStream {
    let item: DeriveInput = match syn::parse2(input) {
        Ok(item) => item,
        Err(error) => return error.to_compile_error(),
    };
    let word = attribute.attribute();
    let mut errors = Errors::default();
    let mut options = RequestOptions::default();
    attribute.read_attributes(&item.attrs, &mut errors, |name, input| options.read(name, input));
    options.message.check(&attribute, &item, &mut errors);
    if word == "command" {
        check_skipped(&item, &mut errors);
    }
    if !item.generics.params.is_empty() {
        return quote!(#errors);
    }

    let root = attribute.root();
    let ident = &item.ident;
    let kind = match word {
        "query" => quote!(#root::plumbing::QueryKind),
        _ => quote!(#root::plumbing::CommandKind),
    };
    let reply = or_default(&options.reply, quote!(()));
    let error = or_default(&options.error, quote!(#root::NoError));
    let message = options.message.implementation(&root, ident);
    let marker = marker(&root, ident, options.level.as_ref());
    let public_reply =
        options.has_public_reply.then(|| quote! { const HAS_PUBLIC_REPLY: bool = true; });
    let annotated = annotated_fields(&item.data);
    let past = upcasters(&root, &quote!(past_command), &quote!(Self), &options.past);
    let past_reply = upcasters(&root, &quote!(past_reply), &reply, &options.past_replies);
    let constants = [
        paths_constant(quote!(RETIRED), &options.retired),
        paths_constant(quote!(RETIRED_REPLY), &options.retired_reply),
        paths_constant(quote!(RETIRED_ERROR), &options.retired_error),
        schemas_constant(&root, quote!(PAST_SCHEMAS), &options.past),
        schemas_constant(&root, quote!(PAST_REPLIES), &options.past_replies),
    ];
    let checks = [&options.past, &options.past_replies]
        .map(|past| check_past(&root, "check_command_shapes", ident, past));
    quote! {
        #errors
        #message
        #[automatically_derived]
        impl #root::plumbing::Request for #ident {
            type Kind = #kind;
            type Reply = #reply;
            type Error = #error;
            #public_reply
            #annotated
            #(#constants)*
            #past
            #past_reply
        }
        #marker
        #(#checks)*
    }
}

/// Generates `ANNOTATED_FIELDS`, if there are any.
fn annotated_fields(data: &Data) -> Option<TokenStream> {
    let fields = fields_of(data);
    let may_hide = |attribute: &Attribute| {
        attribute.path().is_ident("serde") || attribute.path().is_ident("schema")
    };
    let annotated = fields.into_iter().filter(|field| field.attrs.iter().any(may_hide));
    let names: Vec<_> =
        annotated.filter_map(|field| Some(field.ident.as_ref()?.to_string())).collect();
    (!names.is_empty())
        .then(|| quote! { const ANNOTATED_FIELDS: &'static [&'static str] = &[#(#names),*]; })
}

/// Generates the `method` of `Request` that upcasts to `current`, if there are past schemas.
fn upcasters(
    root: &TokenStream,
    method: &TokenStream,
    current: &TokenStream,
    past: &[Type],
) -> Option<TokenStream> {
    // The span makes a missing `From` point at the schema.
    let readers = past
        .iter()
        .map(|past| quote_spanned!(past.span()=> <#past as #root::Past>::reader::<#current>));
    (!past.is_empty()).then(|| {
        quote! {
            fn #method(schema: u32) -> ::core::option::Option<#root::plumbing::ReadPast<#current>> {
                ::core::option::Option::None
                    #(.or(#readers(<Self as #root::Message>::NAME, schema)))*
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn a_command_gets_three_impls() {
        let written = command(quote! {
            #[command(name = "order.create", reply = Vec<Order>, error = OrderError)]
            struct CreateOrder { product_id: String }
        });
        let expected = quote! {
            #[automatically_derived]
            impl ::catga::Message for CreateOrder {
                const NAME: &'static str = "order.create";
                type Format = ::catga::MessagePack;
            }
            #[automatically_derived]
            impl ::catga::plumbing::Request for CreateOrder {
                type Kind = ::catga::plumbing::CommandKind;
                type Reply = Vec<Order>;
                type Error = OrderError;
            }
            #[automatically_derived]
            impl ::catga::Command for CreateOrder {}
        };
        assert_eq!(written.to_string(), expected.to_string());
    }

    #[test]
    fn a_query_has_defaults_a_level_and_a_root() {
        let written = query(quote! {
            #[query(name = "ping", level = Linearizable, version = 2, format = Json)]
            #[query(crate = "my::catga", check = Ping::check_fields)]
            struct Ping;
        });
        let expected = quote! {
            #[automatically_derived]
            impl my::catga::Message for Ping {
                const NAME: &'static str = "ping";
                const VERSION: u32 = 2;
                type Format = Json;
                fn check(&self, faults: &mut my::catga::FieldFaults) {
                    Ping::check_fields(self, faults);
                }
            }
            #[automatically_derived]
            impl my::catga::plumbing::Request for Ping {
                type Kind = my::catga::plumbing::QueryKind;
                type Reply = ();
                type Error = my::catga::NoError;
            }
            #[automatically_derived]
            impl my::catga::Query for Ping {
                const LEVEL: my::catga::read_models::ReadLevel = my::catga::read_models::ReadLevel::Linearizable;
                const NAMES_LEVEL: bool = true;
            }
        };
        assert_eq!(written.to_string(), expected.to_string());
    }

    #[test]
    fn all_errors_are_reported_at_once() {
        let written = query(quote! {
            #[query(replay = Order, level = Sesion, version = 0, reply, error = A, error = B)]
            struct GetOrder<T> { id: T }
        });
        assert_eq!(
            messages(&written),
            [
                "`#[query]` has no option `replay`; did you mean `reply`?",
                "`Sesion` is not one of `Local`, `Session`, `Linearizable`; did you mean `Session`?",
                "versions are whole numbers from 1: `version = 1`",
                "write `reply = Order`",
                "`error` is given twice",
                "`GetOrder` has no name: add `#[query(name = \"get-order\")]`; it is what \
                 is stored and sent, so that the type can be renamed",
                "`GetOrder` cannot be generic: its name belongs to one type",
            ]
        );
    }
}
