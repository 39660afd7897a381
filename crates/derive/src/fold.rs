//! The event methods of `#[aggregate]`, `#[projection]` and `#[table]` blocks.

pub(crate) mod aggregate;
mod index;
pub(crate) mod projection;
mod source;
pub(crate) mod table;

use proc_macro2::{Ident, TokenStream};
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Attribute, ImplItem, ImplItemFn, ItemImpl, ReceiverKind, ReturnType, Type};

use crate::syntax::block::{arguments, cfgs, check_not_generic, returns_nothing, same_tokens};
use crate::syntax::errors::Errors;
use crate::syntax::spans::located;

/// One method that folds one type of event.
pub(crate) struct FoldMethod {
    pub(crate) method: Ident,
    pub(crate) event: Type,
    /// The type of the second argument, if there is one.
    pub(crate) meta: Option<Type>,
    /// True for a method without `self`, which creates the state.
    pub(crate) constructs: bool,
    pub(crate) cfgs: Vec<Attribute>,
}

/// The kind of impl block.
#[derive(Clone, Copy)]
pub(crate) struct FoldKind {
    pub(crate) attribute: &'static str,
    /// True if a method without `self` may create the state.
    pub(crate) can_construct: bool,
    /// True if no method has a `self`, and each returns `Rows`.
    pub(crate) returns_rows: bool,
}

/// An expression for the digest of `Self`, which is none unless it implements `Debug`.
fn debug_digest(root: &TokenStream) -> TokenStream {
    quote! {{
        use #root::__private::NotDebug as _;
        #root::__private::DebugOf::<Self>::DIGEST
    }}
}

/// The arguments of `compared_by`, which are none unless `Self` implements `Debug` and `PartialEq` respectively.
fn comparisons(root: &TokenStream) -> TokenStream {
    let digest = debug_digest(root);
    quote! {
        #digest, {
            use #root::__private::NotPartialEq as _;
            #root::__private::EqualityOf::<Self>::EQUALITY
        }
    }
}

/// Parses the methods of `block` and reports invalid ones.
pub(crate) fn steps(block: &ItemImpl, fold: FoldKind, errors: &mut Errors) -> Vec<FoldMethod> {
    if !block.generics.params.is_empty() {
        errors.on(
            &block.generics,
            format!("`#[{}]` cannot be generic: its name stands for one type", fold.attribute),
        );
    }
    let mut steps: Vec<FoldMethod> = Vec::new();
    for item in &block.items {
        let ImplItem::Fn(method) = item else { continue };
        let Some(step) = step(block, method, fold, errors) else {
            continue;
        };
        let same = |other: &&FoldMethod| same_tokens(&other.event, &step.event);
        if let Some(other) = steps.iter().find(same) {
            let first = &other.method;
            let second = &step.method;
            errors.on(
                &step.event,
                format!("`{first}` and `{second}` both fold this event: keep one of them"),
            );
            continue;
        }
        steps.push(step);
    }
    steps
}

/// Makes the compiler reject ephemeral events, which are never folded, and two events of one name.
pub(crate) fn assertion(root: &TokenStream, steps: &[FoldMethod]) -> Option<TokenStream> {
    let names = steps
        .iter()
        .map(|FoldMethod { event, cfgs, .. }| quote!(#(#cfgs)* recorded_name::<#event>()));
    (!steps.is_empty()).then(|| {
        quote! {
            const _: () = {
                const fn recorded_name<Event: #root::StreamEvent>() -> &'static str {
                    <Event as #root::Message>::NAME
                }
                #root::__private::check_folded_names(&[#(#names),*]);
            };
        }
    })
}

/// Generates the constant `EVENTS` of a projection or a table.
fn event_names(root: &TokenStream, steps: &[FoldMethod]) -> TokenStream {
    let names = steps
        .iter()
        .map(|FoldMethod { event, cfgs, .. }| quote!(#(#cfgs)* <#event as #root::Event>::NAMES));
    quote! {
        const EVENTS: &'static [&'static str] = {
            const NAMES: &[&[&str]] = &[#(#names),*];
            &#root::__private::join_names::<{ #root::__private::count_names(NAMES) }>(NAMES)
        };
    }
}

/// Generates an `if` for each event. `call` makes its body from the method and the arguments.
fn arms(steps: &[FoldMethod], call: fn(&Ident, TokenStream) -> TokenStream) -> TokenStream {
    let arms = steps.iter().map(|FoldMethod { method, event, meta, cfgs, .. }| {
        let meta = meta.as_ref().map(|ty| quote_spanned!(located(ty.span())=> , &event.meta));
        let call = call(method, quote!(&event.decode::<#event>()? #meta));
        quote!(#(#cfgs)* if event.is::<#event>() { #call; })
    });
    arms.collect()
}

/// Generates `visit_events`, if there are events.
pub(crate) fn visits(root: &TokenStream, steps: &[FoldMethod]) -> Option<TokenStream> {
    let has_constructor = steps.iter().any(|step| step.constructs);
    let visits = steps.iter().map(|FoldMethod { event, cfgs, constructs, .. }| {
        let place = match (constructs, has_constructor) {
            (true, _) => quote!(First),
            (false, true) => quote!(Later),
            (false, false) => quote!(Any),
        };
        quote!(#(#cfgs)* visitor.visit::<#event>(#root::plumbing::StreamPlace::#place);)
    });
    (!steps.is_empty()).then(|| {
        quote! {
            fn visit_events(visitor: &mut impl #root::plumbing::EventVisitor) {
                #(#visits)*
            }
        }
    })
}

fn step(
    block: &ItemImpl,
    method: &ImplItemFn,
    fold: FoldKind,
    errors: &mut Errors,
) -> Option<FoldMethod> {
    let signature = &method.sig;
    let name = &signature.ident;
    // `#[aggregate]` has taken its index methods out of the block.
    if let Some(index) = method.attrs.iter().find(|attribute| attribute.path().is_ident("index")) {
        let message = "only an `#[aggregate]` block has indexes: index the aggregate, or move this \
                       method to an ordinary impl block without `#[index]`";
        errors.on(index, message);
        return None;
    }
    let arguments = arguments(signature);
    let (event, meta) = match arguments.as_slice() {
        [Type::Reference(event)] if event.mutability.is_none() => (&event.elem, None),
        [Type::Reference(event), meta] if event.mutability.is_none() => (&event.elem, Some(*meta)),
        _ => {
            errors.at(name.span(), not_a_step(block, name, fold));
            return None;
        }
    };
    let mut fine = check_not_generic(signature, errors);
    if let Some(asyncness) = &signature.asyncness {
        errors.on(
            asyncness,
            format!(
                "a fold depends on nothing but its events, so `{name}` cannot wait: leave out \
                 `async`"
            ),
        );
        fine = false;
    }
    if let Some(meta) = meta.filter(|meta| !matches!(meta, Type::Reference(_))) {
        errors.on(meta, "the second argument of a fold is `meta: &EventMeta`");
        fine = false;
    }
    let constructs = signature.receiver().is_none();
    fine &= check_receiver(method, fold, errors);
    fine = fine
        && if fold.returns_rows {
            check_rows(method, errors)
        } else {
            check_output(block, method, constructs, errors)
        };
    fine.then(|| FoldMethod {
        method: name.clone(),
        event: (**event).clone(),
        meta: meta.cloned(),
        constructs,
        cfgs: cfgs(method),
    })
}

fn not_a_step(block: &ItemImpl, name: &Ident, fold: FoldKind) -> String {
    let of = quote::ToTokens::to_token_stream(&block.self_ty);
    let or_index = if fold.can_construct { "or put `#[index]` on it; " } else { "" };
    format!(
        "each method of an `#[{}]` block folds one event: take `event: &SomeEvent` and, if you \
         like, `meta: &EventMeta`; {or_index}or move `{name}` to an ordinary `impl {of}` block",
        fold.attribute
    )
}

fn check_receiver(method: &ImplItemFn, fold: FoldKind, errors: &mut Errors) -> bool {
    let name = &method.sig.ident;
    match method.sig.receiver() {
        Some(receiver) if fold.returns_rows => {
            errors.on(
                receiver,
                format!(
                    "`{name}` reads nothing but its event: leave out `self`, and return `Rows`"
                ),
            );
            false
        }
        None if fold.can_construct || fold.returns_rows => true,
        None => {
            errors.at(
                name.span(),
                format!("`{name}` needs the state that it changes: take `&mut self` first"),
            );
            false
        }
        Some(receiver) => {
            let fine = matches!(receiver.kind, ReceiverKind::Reference(_, _, Some(_)));
            if !fine {
                errors
                    .on(receiver, format!("`{name}` changes the state in place: take `&mut self`"));
            }
            fine
        }
    }
}

fn check_rows(method: &ImplItemFn, errors: &mut Errors) -> bool {
    let name = &method.sig.ident;
    let fine = !returns_nothing(&method.sig.output);
    if !fine {
        errors.at(
            name.span(),
            format!(
                "`{name}` returns the rows that the event changes: write `-> Rows`, and `rows!()` for \
                 none"
            ),
        );
    }
    fine
}

fn check_output(
    block: &ItemImpl,
    method: &ImplItemFn,
    constructs: bool,
    errors: &mut Errors,
) -> bool {
    let name = &method.sig.ident;
    let output = &method.sig.output;
    if !constructs {
        let fine = returns_nothing(output);
        if !fine {
            errors.on(
                output,
                format!(
                    "`{name}` returns nothing: the event has happened, and a fold cannot refuse it"
                ),
            );
        }
        return fine;
    }
    let fine = match output {
        ReturnType::Default => false,
        ReturnType::Type(_, ty) => {
            same_tokens(ty, &quote!(Self)) || same_tokens(ty, &block.self_ty)
        }
    };
    if !fine {
        let span = match output {
            ReturnType::Default => name.span(),
            ReturnType::Type(_, ty) => ty.span(),
        };
        errors.at(
            span,
            format!(
                "`{name}` has no `self`, so it creates the state from the first event: return \
                 `Self`, or take `&mut self`"
            ),
        );
    }
    fine
}
