//! The subscribers of a service. A method with `#[subscriber]` goes in; its type and its registration come out.

mod or_else;
mod settings;

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens, format_ident, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Attribute, Expr, ImplItemFn, LitStr, ReturnType, Type};

use self::settings::{Each, OnFailure, StartFrom, SubscriberSettings};
use super::Block;
use super::handler::is_named;
use super::signature::{check_method, is_exclusive};
use crate::syntax::block::{arguments, cfgs};
use crate::syntax::errors::Errors;
use crate::syntax::names::camel_case;
use crate::syntax::spans::{located, relocated};

/// A subscriber method.
pub(super) struct Subscriber {
    pub(super) method: Ident,
    /// None if the name is missing; that error was reported already.
    pub(super) name: Option<LitStr>,
    pub(super) event: Type,
    /// The arguments after the event, in order.
    others: Vec<ExtraArgument>,
    /// The return type.
    output: Type,
    each: Option<Each>,
    from: Option<StartFrom>,
    imported_events: bool,
    on_failure: Option<OnFailure>,
    retry: Option<Expr>,
    or_else: Option<Expr>,
    /// In seconds.
    attempt_timeout: Option<u64>,
    concurrency: Option<usize>,
    past_name: Option<LitStr>,
    /// True if it has both `each` and `from`.
    is_complete: bool,
    /// The span of its attribute.
    attribute: Span,
    cfgs: Vec<Attribute>,
}

/// An argument after the event, with its type.
enum ExtraArgument {
    Delivery(Type),
    Tx(Type),
}

impl Subscriber {
    pub(super) fn read(
        block: &Block,
        attribute: &Attribute,
        method: &ImplItemFn,
        errors: &mut Errors,
    ) -> Option<Self> {
        let signature = &method.sig;
        let name = &signature.ident;
        let settings = SubscriberSettings::read(attribute, errors);
        let mut fine = check_method(block, method, errors);
        let arguments = arguments(signature);
        let event = match arguments.first() {
            Some(Type::Reference(event)) if event.mutability.is_none() => Some(&event.elem),
            Some(Type::Reference(tx)) if is_named(&tx.elem, "Tx") => {
                errors.on(
                    tx,
                    format!("the event comes first: write `{name}(&self, event: &…, tx: &mut Tx)`"),
                );
                // Errors about the other arguments would mislead.
                return None;
            }
            Some(Type::Reference(event)) => {
                errors.on(event, "what has happened cannot be changed: take `&`, not `&mut`");
                None
            }
            Some(event) => {
                let by_reference = event.to_token_stream();
                errors.on(
                    event,
                    format!("a subscriber takes its event by reference: `&{by_reference}`"),
                );
                None
            }
            None => {
                errors.at(
                    name.span(),
                    format!("`{name}` names no event: take one, such as `event: &OrderCreated`"),
                );
                None
            }
        };
        let others = others(arguments.get(1..).unwrap_or_default(), settings.each, errors);
        fine &= others.is_some();
        let output = match &signature.output {
            ReturnType::Type(_, output) => Some(output),
            ReturnType::Default => {
                errors.at(
                    name.span(),
                    format!(
                        "`{name}` cannot say whether it failed: return `Result<(), E>`, where an \
                         error means that the event is delivered again"
                    ),
                );
                None
            }
        };
        fine.then_some(Self {
            method: name.clone(),
            name: settings.name,
            event: (**event?).clone(),
            others: others?,
            output: (**output?).clone(),
            each: settings.each,
            from: settings.from,
            imported_events: settings.imported_events,
            on_failure: settings.on_failure,
            retry: settings.retry,
            or_else: settings.or_else,
            attempt_timeout: settings.attempt_timeout,
            concurrency: settings.concurrency,
            past_name: settings.past_name,
            is_complete: settings.is_complete,
            attribute: attribute.meta.span(),
            cfgs: cfgs(method),
        })
    }

    /// Generates a type for the subscriber and registers it.
    pub(super) fn registration(&self, block: &Block) -> TokenStream {
        let Block { root, service, generics, .. } = block;
        let Self { event, cfgs, .. } = self;
        let (impl_generics, type_generics, where_clause) = generics.split_for_impl();
        let subscriber = format_ident!("{}Subscriber", camel_case(&self.method.to_string()));
        let turbofish = type_generics.as_turbofish();
        let name = match &self.name {
            Some(name) => quote!(#name),
            None => quote!(""),
        };
        let scope = match self.tx() {
            Some(tx) => relocated(quote!(#root::plumbing::Durable), tx),
            None => relocated(quote!(#root::plumbing::Plain), &self.method),
        };
        let each = match self.each {
            Some(Each::Cluster) => quote!(Cluster),
            Some(Each::Node) | None => quote!(Node),
        };
        let from = match self.from {
            Some(StartFrom::Start) => quote!(Start),
            Some(StartFrom::Now) | None => quote!(Now),
        };
        let on_failure = self.on_failure.map(|on_failure| {
            let on_failure = match on_failure {
                OnFailure::Park => quote!(Park),
                OnFailure::Pass => quote!(Pass),
            };
            quote! {
                const ON_FAILURE: #root::plumbing::OnFailure =
                    #root::plumbing::OnFailure::#on_failure;
            }
        });
        let attempt_timeout = self.attempt_timeout.map(|seconds| {
            quote! {
                const ATTEMPT_TIMEOUT: ::core::option::Option<::core::time::Duration> =
                    ::core::option::Option::Some(::core::time::Duration::from_secs(#seconds));
            }
        });
        let retry = self.retry.iter();
        let or_else = self.or_else.as_ref().map(|make| or_else::constant(block, event, make));
        let concurrency = self.concurrency.iter();
        let past_name = self.past_name.iter();
        let imported = self.imported_events.then(|| quote! { const IMPORTED_EVENTS: bool = true; });
        let assertion = self.assertion(root);
        let deliver = self.deliver(block);
        quote! {
            #(#cfgs)*
            {
                #assertion
                struct #subscriber #impl_generics (::std::sync::Arc<#service>) #where_clause;
                impl #impl_generics #root::subscribers::Subscriber for #subscriber #type_generics #where_clause {
                    type Event = #event;
                    type Scope = #scope;
                    const NAME: &'static str = #name;
                    const EACH: #root::plumbing::Each = #root::plumbing::Each::#each;
                    const FROM: #root::plumbing::StartFrom = #root::plumbing::StartFrom::#from;
                    #imported
                    #on_failure
                    #or_else
                    #(const RETRY: ::core::option::Option<#root::resilience::Retry> =
                        ::core::option::Option::Some(#retry);)*
                    #attempt_timeout
                    #(const CONCURRENCY: usize = #concurrency;)*
                    #(const PAST_NAME: ::core::option::Option<&'static str> =
                        ::core::option::Option::Some(#past_name);)*
                    #deliver
                }
                registrar.subscriber(#subscriber #turbofish);
            }
        }
    }

    fn tx(&self) -> Option<&Type> {
        self.others.iter().find_map(|other| match other {
            ExtraArgument::Tx(ty) => Some(ty),
            ExtraArgument::Delivery(_) => None,
        })
    }

    /// Generates a compile-time check, since only the compiler knows whether the event is recorded.
    fn assertion(&self, root: &TokenStream) -> Option<TokenStream> {
        let event = &self.event;
        let ephemeral = quote!(<#event as #root::Event>::EPHEMERAL);
        let (holds, message) = if self.each == Some(Each::Cluster) {
            let message = "an ephemeral event is not recorded, so no other node knows of it: its \
                           subscribers say neither `each` nor `from`";
            (quote!(!#ephemeral), message)
        } else if !self.is_complete {
            let message = "a subscriber of recorded events says who gets them and where it begins: \
                           add `each = \"node\"` (or \"cluster\") and `from = \"now\"` (or \
                           \"start\") to its `#[subscriber(…)]`";
            (ephemeral, message)
        } else {
            return None;
        };
        Some(quote_spanned! {located(self.attribute)=>
            const _: () = ::core::assert!(#holds, #message);
        })
    }

    fn deliver(&self, block: &Block) -> TokenStream {
        let Block { root, service, .. } = block;
        let method = &self.method;
        let event = &self.event;
        let takes_delivery =
            self.others.iter().any(|other| matches!(other, ExtraArgument::Delivery(_)));
        let delivery = if takes_delivery { quote!(delivery) } else { quote!(_delivery) };
        let scope = match self.tx() {
            Some(_) => quote!(tx: &'a mut #root::Tx),
            None => quote!((): ()),
        };
        // The spans make the compiler point at an argument of the wrong type.
        let pass = self.others.iter().map(|other| match other {
            ExtraArgument::Delivery(ty) => relocated(quote!(, delivery), ty),
            ExtraArgument::Tx(ty) => relocated(quote!(, tx), ty),
        });
        let future = quote! {
            impl ::core::future::Future<
                Output = ::core::result::Result<(), #root::subscribers::SubscriberError>,
            > + ::core::marker::Send + 'a
        };
        // The spans make the compiler point at the method if its future is not `Send`, and at an invalid return type.
        let future = relocated(future, method);
        let outcome = quote! {
            outcome.map_err(|error| #root::__private::ReturnedError::of(&error).to_subscriber_error())
        };
        let outcome = relocated(outcome, &self.output);
        quote! {
            fn deliver<'a>(
                &'a self,
                event: &'a #event,
                #delivery: &'a #root::Delivery,
                #scope,
            ) -> #future {
                async move {
                    let outcome = <#service>::#method(&self.0, event #(#pass)*).await;
                    #outcome
                }
            }
        }
    }
}

/// Classifies the arguments after the event. Returns `None` if any is invalid.
fn others(
    arguments: &[&Type],
    each: Option<Each>,
    errors: &mut Errors,
) -> Option<Vec<ExtraArgument>> {
    let mut others = Vec::new();
    let mut fine = true;
    let mut refuse = |ty: &Type, message: &str| {
        errors.on(ty, message);
        fine = false;
    };
    for ty in arguments.iter().copied() {
        let is_tx = is_exclusive(ty);
        let is_second = others.iter().any(|other| matches!(other, ExtraArgument::Tx(_)) == is_tx);
        if !matches!(ty, Type::Reference(_)) {
            refuse(
                ty,
                "besides its event a subscriber takes `delivery: &Delivery` and `tx: &mut Tx`",
            );
        } else if is_second {
            refuse(
                ty,
                "a subscriber takes an event, one `delivery: &Delivery` and one `tx: &mut Tx`",
            );
        } else if is_tx && each != Some(Each::Cluster) {
            refuse(
                ty,
                "only an `each = \"cluster\"` subscriber takes a `Tx`: with `each = \"node\"` every \
                 node gets the event, and each would record its own effect; send a command from \
                 it instead",
            );
        } else if is_tx {
            others.push(ExtraArgument::Tx(ty.clone()));
        } else {
            others.push(ExtraArgument::Delivery(ty.clone()));
        }
    }
    fine.then_some(others)
}
