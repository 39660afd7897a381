//! Owns `#[derive(Event)]`. A type with its options goes in, and the impls of the traits of events come out.

mod options;
mod unlisted;

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Data, DeriveInput, Index, Member, Type};

use self::options::{EventOptions, KNOWN, Key};
use self::unlisted::unlisted_constant;
use crate::past::{check_past, schemas_constant};
use crate::skipped::check_skipped;
use crate::syntax::errors::Errors;
use crate::syntax::names::{did_you_mean, listed};
use crate::syntax::options::{Options, paths_constant};
use crate::syntax::spans::located;

/// The largest tuple that implements `StreamKey`.
const KEY_PARTS_MAX: usize = 4;

pub(crate) fn expand(input: TokenStream) -> TokenStream {
    let item: DeriveInput = match syn::parse2(input) {
        Ok(item) => item,
        Err(error) => return error.to_compile_error(),
    };
    let mut errors = Errors::default();
    let mut options = EventOptions::default();
    let mut attribute = Options::new("event", KNOWN).repeatable(&["tag", "past", "past_stream"]);
    attribute.read_attributes(&item.attrs, &mut errors, |name, input| options.read(name, input));
    options.message.check(&attribute, &item, &mut errors);
    options.check(&item, &mut errors);
    if options.ephemeral.is_none() {
        check_skipped(&item, &mut errors);
    }
    if !item.generics.params.is_empty() {
        return quote!(#errors);
    }

    let root = attribute.root();
    let ident = &item.ident;
    let stream = stream_of(&root, &item, &options, &mut errors);
    let tags = tags_of(&root, &item, &options, &mut errors);
    let is_ephemeral = options.ephemeral.is_some();
    // `past` on an ephemeral event was reported already.
    let schemas = if is_ephemeral { &[] } else { &*options.past };
    let past = past_of(&root, schemas);
    let past_schemas = schemas_constant(&root, quote!(PAST_SCHEMAS), schemas);
    let retired = paths_constant(quote!(RETIRED), &options.retired);
    let unlisted = unlisted_constant(&item);
    let check = check_past(&root, "check_shapes", ident, schemas);
    let message = options.message.implementation(&root, ident);
    let key = options.key.iter().flat_map(Key::fields).cloned();
    let key_fields = kinds_of(&root, &item, quote!(key_fields), key);
    let tagged = options.tags.iter().cloned().map(Member::Named);
    let tag_fields = kinds_of(&root, &item, quote!(tag_fields), tagged);
    let stream_event = options.stream.as_ref().map(|stream| {
        quote! {
            #[automatically_derived]
            impl #root::StreamEvent for #ident {
                type Stream = #stream;
            }
            #root::__private::inventory::submit!(#root::__private::EventLink::of::<#ident>());
        }
    });
    let place = options.stream.as_ref().map(|stream| {
        let past = &options.past_streams;
        quote! {
            const CATEGORIES: &'static [&'static str] =
                &[<#stream as #root::Stream>::CATEGORY #(, #past)*];
            const INDEX_CHECK: ::core::option::Option<#root::__private::IndexCheck> =
                <#stream as #root::Stream>::INDEX_CHECK;
            fn place_in_stream() -> ::core::option::Option<#root::plumbing::StreamPlace> {
                <#stream as #root::Stream>::place_of(<Self as #root::Message>::NAME)
            }
        }
    });
    quote! {
        #errors
        #message
        #[automatically_derived]
        impl #root::Event for #ident {
            const EPHEMERAL: bool = #is_ephemeral;
            #past
            fn stream(&self) -> ::core::option::Option<#root::aggregates::StreamName> {
                #stream
            }
            #place
            #tags
            #key_fields
            #tag_fields
            #retired
            #unlisted
            #past_schemas
        }
        #stream_event
        #check
    }
}

/// Generates the body of `Event::stream`.
fn stream_of(
    root: &TokenStream,
    item: &DeriveInput,
    options: &EventOptions,
    errors: &mut Errors,
) -> TokenStream {
    let (Some(stream), Some(key)) = (&options.stream, &options.key) else {
        return quote!(::core::option::Option::None);
    };
    let fields = key.fields();
    if fields.is_empty() || fields.len() > KEY_PARTS_MAX {
        errors.on(key, format!("a key has 1 to {KEY_PARTS_MAX} fields"));
        return quote!(::core::option::Option::None);
    }
    let known: Vec<bool> = fields.iter().map(|field| check_field(item, field, errors)).collect();
    if known.contains(&false) {
        return quote!(::core::option::Option::None);
    }
    let parts = fields.iter().map(|field| reference(field));
    let key = match key {
        Key::Several(fields) if fields.len() > 1 => quote!(&(#(#parts),*)),
        _ => quote!(#(#parts)*),
    };
    quote! {
        ::core::option::Option::Some(#root::aggregates::StreamName::of::<#stream>(#key))
    }
}

/// Generates the `function` that describes `fields`, if the event has all of them.
fn kinds_of(
    root: &TokenStream,
    item: &DeriveInput,
    function: TokenStream,
    fields: impl Iterator<Item = Member>,
) -> Option<TokenStream> {
    let Data::Struct(data) = &item.data else { return None };
    let describe = |wanted: &Member| {
        let (_, field) =
            data.fields.members().zip(&data.fields).find(|(member, _)| member == wanted)?;
        let name = text(wanted);
        let ty = &field.ty;
        let name = name.trim_start_matches("r#");
        Some(quote!((#name, #root::__private::KindOf::<#ty>::get())))
    };
    let fields: Vec<_> = fields.map(|member| describe(&member)).collect::<Option<_>>()?;
    fields.first()?;
    Some(quote! {
        fn #function() -> ::std::vec::Vec<(&'static str, #root::__private::KeyType)> {
            use #root::__private::NotAKey as _;
            ::std::vec![#(#fields),*]
        }
    })
}

/// Generates `Event::tags`, if there are tags.
fn tags_of(
    root: &TokenStream,
    item: &DeriveInput,
    options: &EventOptions,
    errors: &mut Errors,
) -> Option<TokenStream> {
    let pushes: Vec<_> = options
        .tags
        .iter()
        .filter_map(|tag| {
            let member = Member::Named(tag.clone());
            let name = tag.to_string();
            let name = name.trim_start_matches("r#");
            let field = reference(&member);
            check_field(item, &member, errors)
                .then(|| quote! { tags.push(#root::Tag::new(#name, #field)); })
        })
        .collect();
    let names = options.tags.iter().map(|tag| tag.to_string().replace("r#", ""));
    (!pushes.is_empty()).then(|| {
        quote! {
            const TAG_NAMES: &'static [&'static str] = &[#(#names),*];
            fn tags(&self, tags: &mut ::std::vec::Vec<#root::Tag>) {
                #(#pushes)*
            }
        }
    })
}

/// Generates `Event::NAMES` and `Event::past`, if there are past schemas.
fn past_of(root: &TokenStream, past: &[Type]) -> Option<TokenStream> {
    let upcasters = past.iter().map(|past| {
        // The span makes a missing `From` point at the schema.
        let reader = quote_spanned!(past.span()=> <#past as #root::Past>::reader::<Self>);
        quote! {
            if let ::core::option::Option::Some(read) = #reader(name, schema) {
                return ::core::option::Option::Some(read);
            }
        }
    });
    (!past.is_empty()).then(|| {
        quote! {
            const NAMES: &'static [&'static str] =
                &[<Self as #root::Message>::NAME, #(<#past as #root::Past>::NAME),*];
            const PAST_FIELDS: &'static [&'static [&'static str]] =
                &[#(<#past as #root::Past>::FIELDS),*];
            fn past(
                name: &str,
                schema: u32
            ) -> ::core::option::Option<#root::plumbing::ReadPast<Self>> {
                #(#upcasters)*
                ::core::option::Option::None
            }
        }
    })
}

/// `&self.field`, with the span of the field in the attribute.
fn reference(field: &Member) -> TokenStream {
    let span = match field {
        Member::Named(name) => name.span(),
        Member::Unnamed(index) => index.span,
    };
    quote_spanned!(located(span)=> &self.#field)
}

/// Reports a field that the event does not have.
fn check_field(item: &DeriveInput, field: &Member, errors: &mut Errors) -> bool {
    let ident = &item.ident;
    let Data::Struct(data) = &item.data else {
        errors.on(
            field,
            format!("`{ident}` has no fields of its own: make each kind of event a struct"),
        );
        return false;
    };
    let members: Vec<String> = data.fields.members().map(|member| text(&member)).collect();
    let wanted = text(field);
    if members.contains(&wanted) {
        return true;
    }
    let names = || members.iter().map(String::as_str);
    let hint = did_you_mean(&wanted, names());
    let hint = match (hint.is_empty(), members.is_empty()) {
        (false, _) => hint,
        (true, true) => "; it has no fields".to_owned(),
        (true, false) => format!("; its fields are {}", listed(names())),
    };
    errors.on(field, format!("`{ident}` has no field `{wanted}`{hint}"));
    false
}

fn text(member: &Member) -> String {
    match member {
        Member::Named(name) => name.to_string(),
        Member::Unnamed(Index { index, .. }) => index.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn a_stream_event_names_its_stream_and_tags() {
        let written = expand(quote! {
            #[event(name = "order.created", stream = Order, key = (tenant, order_id))]
            #[event(tag = customer_id)]
            struct OrderCreated { tenant: String, order_id: OrderId, customer_id: CustomerId }
        });
        let expected = quote! {
            #[automatically_derived]
            impl ::catga::Message for OrderCreated {
                const NAME: &'static str = "order.created";
                type Format = ::catga::MessagePack;
            }
            #[automatically_derived]
            impl ::catga::Event for OrderCreated {
                const EPHEMERAL: bool = false;
                fn stream(&self) -> ::core::option::Option<::catga::aggregates::StreamName> {
                    ::core::option::Option::Some(
                        ::catga::aggregates::StreamName::of::<Order>(&(&self.tenant, &self.order_id))
                    )
                }
                const CATEGORIES: &'static [&'static str] = &[<Order as ::catga::Stream>::CATEGORY];
                const INDEX_CHECK: ::core::option::Option<::catga::__private::IndexCheck> =
                    <Order as ::catga::Stream>::INDEX_CHECK;
                fn place_in_stream() -> ::core::option::Option<::catga::plumbing::StreamPlace> {
                    <Order as ::catga::Stream>::place_of(<Self as ::catga::Message>::NAME)
                }
                const TAG_NAMES: &'static [&'static str] = &["customer_id"];
                fn tags(&self, tags: &mut ::std::vec::Vec<::catga::Tag>) {
                    tags.push(::catga::Tag::new("customer_id", &self.customer_id));
                }
                fn key_fields() -> ::std::vec::Vec<(&'static str, ::catga::__private::KeyType)> {
                    use ::catga::__private::NotAKey as _;
                    ::std::vec![
                        ("tenant", ::catga::__private::KindOf::<String>::get()),
                        ("order_id", ::catga::__private::KindOf::<OrderId>::get())
                    ]
                }
                fn tag_fields() -> ::std::vec::Vec<(&'static str, ::catga::__private::KeyType)> {
                    use ::catga::__private::NotAKey as _;
                    ::std::vec![("customer_id", ::catga::__private::KindOf::<CustomerId>::get())]
                }
            }
            #[automatically_derived]
            impl ::catga::StreamEvent for OrderCreated {
                type Stream = Order;
            }
            ::catga::__private::inventory::submit!(
                ::catga::__private::EventLink::of::<OrderCreated>()
            );
        };
        assert_eq!(written.to_string(), expected.to_string());
    }

    #[test]
    fn an_ephemeral_event_has_no_stream() {
        let written = expand(quote! {
            #[event(name = "order.viewed", ephemeral)]
            enum OrderViewed { ByMail }
        });
        let written = written.to_string();
        assert!(written.contains("const EPHEMERAL : bool = true"));
        assert!(!written.contains("StreamEvent") && !written.contains("compile_error"));
    }

    #[test]
    fn contradictions_are_reported() {
        let check = |item: TokenStream, expected: &[&str]| {
            let found = messages(&expand(item));
            assert_eq!(found.len(), expected.len(), "{found:?}");
            for (found, expected) in found.iter().zip(expected) {
                assert!(found.contains(expected), "{found}");
            }
        };
        check(
            quote! { #[event(name = "a", ephemeral, stream = Order)] struct A; },
            &["neither `stream` nor `key`"],
        );
        check(quote! { #[event(name = "a", stream = Order)] struct A; }, &["a stream and no key"]);
        check(quote! { #[event(name = "a", key = 0)] struct A(u8); }, &["a key and no stream"]);
        check(quote! { #[event(name = "a")] struct A; }, &["or `ephemeral`"]);
        check(
            quote! {
                #[event(stream = Order, key = (orderid, b), tag = c)]
                struct A { order_id: u8 }
            },
            &[
                "no name",
                "no field `orderid`; did you mean `order_id`?",
                "no field `b`; its fields are `order_id`",
                "no field `c`",
            ],
        );
        check(
            quote! { #[event(name = "a", stream = Order, key = b)] enum A { B { b: u8 } } },
            &["make each kind of event a struct"],
        );
    }
}
