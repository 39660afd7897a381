//! `#[table]`.

use proc_macro2::{Ident, TokenStream};
use quote::{quote, quote_spanned};
use syn::parse::ParseStream;
use syn::{LitBool, LitInt, LitStr};

use crate::fold::source::{proof_constants, statements};
use crate::fold::{FoldKind, arms, assertion, event_names, steps, visits};
use crate::syntax::block;
use crate::syntax::errors::Errors;
use crate::syntax::options::{Options, or_default, value, version};

const FOLD: FoldKind = FoldKind { attribute: "table", can_construct: false, returns_rows: true };

/// The maximum length of a table name, which is used in file names.
const NAME_MAX: usize = 48;

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> TokenStream {
    let mut block = match block::parse(FOLD.attribute, item) {
        Ok(block) => block,
        Err(tokens) => return tokens,
    };
    let mut errors = Errors::default();
    let mut name: Option<LitStr> = None;
    let mut number: Option<LitInt> = None;
    let mut schema: Option<LitStr> = None;
    let mut needs_forgotten = true;
    let mut accept: Option<LitStr> = None;
    let mut attribute =
        Options::new(FOLD.attribute, &["name", "version", "schema", "needs_forgotten", "accept"]);
    attribute.read(options, &mut errors, |option, input| {
        match option.to_string().as_str() {
            "name" => name = Some(table_name(option, input)?),
            "version" => number = Some(version(option, input)?),
            "accept" => accept = Some(value(option, input, "accept = \"1a2b3c4d\"")?),
            "needs_forgotten" => {
                needs_forgotten = value::<LitBool>(option, input, "needs_forgotten = false")?.value;
            }
            _ => schema = Some(value(option, input, "schema = \"sales.sql\"")?),
        }
        Ok(())
    });
    for (option, what) in [
        ("name", "name: write `#[table(name = \"sales\", …)]`; its file and status pages use it"),
        (
            "schema",
            "schema: write `#[table(schema = \"sales.sql\", …)]`, a file beside this one that creates its \
             tables",
        ),
    ] {
        if !attribute.has(option) {
            errors.on(&block.self_ty, format!("this table has no {what}"));
        }
    }
    let mut steps = steps(&block, FOLD, &mut errors);
    super::index::remove_attributes(&mut block);
    for step in &mut steps {
        // Without a state, a method takes events from any place of a stream.
        step.constructs = false;
    }
    if !block.generics.params.is_empty() {
        return quote!(#block #errors);
    }

    let root = attribute.root();
    let name = or_default(&name, quote!(""));
    let number = or_default(&number, quote!(1));
    let schema = schema.map_or_else(|| quote!(""), |schema| schema_text(&schema));
    let projection = &block.self_ty;
    let events = event_names(&root, &steps);
    let arms = arms(&steps, |method, arguments| quote!(rows = rows.and(Self::#method(#arguments))));
    let proof = proof_constants(&block, accept.as_ref());
    let statements = statements(&block);
    let assertion = assertion(&root, &steps);
    let visits = visits(&root, &steps);
    quote! {
        #block
        #errors
        #assertion
        impl #root::TableProjection for #projection {
            const NAME: &'static str = #name;
            const VERSION: u32 = #number;
            #proof
            const NEEDS_FORGOTTEN: bool = #needs_forgotten;
            const STATEMENTS: &'static [&'static str] = &[#(#statements),*];
            const SCHEMA: &'static str = #schema;
            #events
            fn fold(
                event: &#root::RecordedEvent,
            ) -> ::core::result::Result<#root::Rows, #root::FoldError> {
                let mut rows = #root::Rows::none();
                // Other events are ignored.
                #arms
                ::core::result::Result::Ok(rows)
            }
            #visits
        }
    }
}

/// Parses `= "sales"`. The name must be lowercase: it is used in file names, and some file systems ignore case.
fn table_name(option: &Ident, input: ParseStream) -> syn::Result<LitStr> {
    let text: LitStr = value(option, input, "name = \"sales\"")?;
    let value = text.value();
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    if value.is_empty() || value.len() > NAME_MAX || !value.bytes().all(is_allowed) {
        let message = format!(
            "the name of a table has 1 to {NAME_MAX} lowercase letters, digits, `-` and `_`, since it names \
             a file: `name = \"sales\"`"
        );
        return Err(syn::Error::new(text.span(), message));
    }
    Ok(text)
}

/// Generates the schema text: the file's content if `schema` ends in `.sql`, otherwise `schema` itself.
fn schema_text(schema: &LitStr) -> TokenStream {
    if schema.value().trim_end().to_ascii_lowercase().ends_with(".sql") {
        // The span makes the path relative to the source file with the attribute.
        quote_spanned!(schema.span()=> ::core::include_str!(#schema))
    } else {
        quote!(#schema)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn a_table_lists_its_events_and_collects_their_rows() {
        let written = expand(
            quote!(name = "sales", version = 2, schema = "sales.sql"),
            quote! {
                impl Sales {
                    fn placed(event: &Placed, meta: &EventMeta) -> Rows { rows!() }
                    #[cfg(feature = "cancel")]
                    fn cancelled(event: &Cancelled) -> Rows { rows!() }
                }
            },
        );
        let bodies = syn::parse_quote!(impl Sales {
            fn one(_: &Placed) { rows!() }
            fn other(_: &Cancelled) { rows!() }
        });
        let proof = proof_constants(&bodies, None);
        let expected = quote! {
            impl Sales {
                fn placed(event: &Placed, meta: &EventMeta) -> Rows { rows!() }
                #[cfg(feature = "cancel")]
                fn cancelled(event: &Cancelled) -> Rows { rows!() }
            }
            const _: () = {
                const fn recorded_name<Event: ::catga::StreamEvent>() -> &'static str {
                    <Event as ::catga::Message>::NAME
                }
                ::catga::__private::check_folded_names(&[
                    recorded_name::<Placed>(),
                    #[cfg(feature = "cancel")]
                    recorded_name::<Cancelled>()
                ]);
            };
            impl ::catga::TableProjection for Sales {
                const NAME: &'static str = "sales";
                const VERSION: u32 = 2;
                #proof
                const NEEDS_FORGOTTEN: bool = true;
                const STATEMENTS: &'static [&'static str] = &[];
                const SCHEMA: &'static str = ::core::include_str!("sales.sql");
                const EVENTS: &'static [&'static str] = {
                    const NAMES: &[&[&str]] = &[
                        <Placed as ::catga::Event>::NAMES,
                        #[cfg(feature = "cancel")]
                        <Cancelled as ::catga::Event>::NAMES
                    ];
                    &::catga::__private::join_names::<{ ::catga::__private::count_names(NAMES) }>(
                        NAMES
                    )
                };
                fn fold(
                    event: &::catga::RecordedEvent,
                ) -> ::core::result::Result<::catga::Rows, ::catga::FoldError> {
                    let mut rows = ::catga::Rows::none();
                    if event.is::<Placed>() {
                        rows = rows.and(Self::placed(&event.decode::<Placed>()?, &event.meta));
                    }
                    #[cfg(feature = "cancel")]
                    if event.is::<Cancelled>() {
                        rows = rows.and(Self::cancelled(&event.decode::<Cancelled>()?));
                    }
                    ::core::result::Result::Ok(rows)
                }
                fn visit_events(visitor: &mut impl ::catga::plumbing::EventVisitor) {
                    visitor.visit::<Placed>(::catga::plumbing::StreamPlace::Any);
                    #[cfg(feature = "cancel")]
                    visitor.visit::<Cancelled>(::catga::plumbing::StreamPlace::Any);
                }
            }
        };
        assert_eq!(written.to_string(), expected.to_string());
    }

    #[test]
    fn a_schema_may_stand_in_the_option() {
        let block = quote! { impl Sales { fn placed(event: &Placed) -> Rows { rows!() } } };
        let text =
            expand(quote!(name = "sales", schema = "create table a (b);"), block).to_string();
        assert!(text.contains(r#"SCHEMA : & 'static str = "create table a (b);" ;"#), "{text}");
    }

    #[test]
    fn wrong_options_and_methods_say_what_to_write() {
        let of = |options, method| messages(&expand(options, quote! { impl Sales { #method } }));
        let fold = quote!(
            fn placed(event: &Placed) -> Rows {
                rows!()
            }
        );
        let found = of(quote!(), fold.clone());
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(
            found[0].contains("has no name") && found[1].contains("has no schema"),
            "{found:?}"
        );
        for name in ["Sales", "a b", "a/b", "", "ü"] {
            let found = of(quote!(name = #name, schema = "a.sql"), fold.clone());
            assert!(found[0].contains("lowercase letters"), "{found:?}");
        }
        let options = quote!(name = "sales", schema = "a.sql");
        let found = of(
            options.clone(),
            quote!(
                fn placed(&mut self, event: &Placed) {}
            ),
        );
        assert!(found[0].contains("leave out `self`"), "{found:?}");
        let found = of(
            options,
            quote!(
                fn placed(event: &Placed) {}
            ),
        );
        assert!(found[0].contains("write `-> Rows`"), "{found:?}");
    }
}
