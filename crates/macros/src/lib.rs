//! The `#[schism::test]` attribute. Use it through the `schism` crate, which re-exports it.

use proc_macro::TokenStream;
use proc_macro2::TokenStream as Tokens;
use quote::{quote, quote_spanned};
use syn::parse::{Parse, ParseStream};
use syn::spanned::Spanned;
use syn::{Error, Expr, FnArg, ItemFn, Lit, LitInt, MetaNameValue, ReturnType, Token, parse_macro_input};

/// Turns a function into a seeded fault-injection test.
///
/// A synchronous function returns the system under test: a new `schism::harness::Service`, or a
/// `schism::run::System`. The workload and faults are generated from a scenario.
///
/// An async function that takes a `schism::harness::Cluster` is a scripted test, which sends requests and injects
/// faults itself.
///
/// # Arguments
///
/// * `scenario = "..."`: a built-in scenario, or a file relative to the package root. Defaults to `"service"`, which
///   suits most services. A scripted test has no default, and uses only the scenario's sites, latencies and timing.
/// * `nodes = 3`: the number of nodes in a scripted test that has no scenario.
/// * `service = Log::new(3)`: the expression that creates the service of a scripted test. Defaults to
///   `Default::default()`.
/// * `seeds = 20`: the number of seeds to run, unless overridden by `SCHISM_SEEDS`.
/// * `isolation = "thread"`: runs all seeds in the test process. This is only correct if every task is started with
///   `Host::spawn`. Defaults to `"process"`.
/// * `inconclusive = "allow"`: passes regardless of inconclusive seeds. `inconclusive = 0.1` allows up to 10% of the
///   seeds to be inconclusive for any reason. By default, the rule of `schism sweep` applies.
/// * `nemesis = "faults = 4, max_ms = 2000, ranges = { drift_ppm = 200 }"`: overrides fields of the scenario's nemesis.
/// * `check_steps = 5_000_000` and `check_memory_mb = 512`: limit the cost of checking one key in one run.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let arguments = parse_macro_input!(arguments as Arguments);
    let function = parse_macro_input!(item as ItemFn);
    expand(&arguments, &function)
        .unwrap_or_else(Error::into_compile_error)
        .into()
}

struct Arguments {
    scenario: Option<String>,
    /// The number of nodes. Like `service`, it is valid only for scripted tests.
    nodes: Option<LitInt>,
    service: Option<Expr>,
    /// The fields of `TestSettings` that the arguments set.
    settings: Vec<Tokens>,
}

impl Parse for Arguments {
    fn parse(input: ParseStream<'_>) -> syn::Result<Arguments> {
        let (mut scenario, mut settings) = (None, Vec::new());
        let (mut nodes, mut service) = (None, None);
        let (mut steps, mut memory_mb) = (None, None);
        for argument in input.parse_terminated(MetaNameValue::parse, Token![,])? {
            if argument.path.is_ident("service") {
                service = Some(argument.value);
                continue;
            }
            let value = literal(&argument.value)?;
            match (argument.path.get_ident().map(ToString::to_string).as_deref(), value) {
                (Some("scenario"), Lit::Str(text)) => scenario = Some(text.value()),
                (Some("nodes"), Lit::Int(number)) => nodes = Some(number),
                (Some("seeds"), Lit::Int(number)) => match number.base10_parse::<u64>()? {
                    0 => return Err(Error::new_spanned(number, "a test needs at least one seed")),
                    count => settings.push(quote!(seeds: #count)),
                },
                (Some("isolation"), Lit::Str(text)) => {
                    let isolation = match text.value().as_str() {
                        "process" => quote!(Process),
                        "thread" => quote!(Thread),
                        _ => return Err(Error::new_spanned(text, "expected \"process\" or \"thread\"")),
                    };
                    settings.push(quote!(isolation: ::schism::harness::Isolation::#isolation));
                }
                (Some("inconclusive"), value) => {
                    let percent = parse_inconclusive(&value)?;
                    settings.push(quote!(inconclusive_percent: ::core::option::Option::Some(#percent)));
                }
                (Some("nemesis"), Lit::Str(text)) => settings.push(quote!(nemesis: #text)),
                (Some("check_steps"), Lit::Int(number)) => steps = Some(number.base10_parse::<u64>()?),
                (Some("check_memory_mb"), Lit::Int(number)) => memory_mb = Some(number.base10_parse::<u32>()?),
                _ => {
                    let help = "expected scenario = \"...\", seeds = 20, isolation = \"process\", inconclusive = 0.1, \
                     nemesis = \"...\", check_steps = 5_000_000 or check_memory_mb = 512; async tests also \
                     accept nodes = 3 and service = Log::new()";
                    return Err(Error::new_spanned(argument, help));
                }
            }
        }
        if steps.is_some() || memory_mb.is_some() {
            let steps = steps.map(|steps| quote!(budget.steps = #steps;));
            let memory = memory_mb.map(|mb| quote!(budget.memory_bytes = #mb as usize * 1_000_000;));
            let budget = quote!(::schism::check::linearizability::SearchBudget::default());
            settings.push(quote!(budget: { let mut budget = #budget; #steps #memory budget }));
        }
        Ok(Arguments {
            scenario,
            nodes,
            service,
            settings,
        })
    }
}

/// Parses the value of `inconclusive = ...` into a percentage.
fn parse_inconclusive(value: &Lit) -> syn::Result<u64> {
    let help = "expected \"allow\", or a fraction from 0.0 to 1.0";
    match value {
        Lit::Str(text) if text.value() == "allow" => Ok(100),
        Lit::Float(limit) if (0.0..=1.0).contains(&limit.base10_parse::<f64>()?) => {
            Ok((limit.base10_parse::<f64>()? * 100.0).round() as u64)
        }
        _ => Err(Error::new_spanned(value, help)),
    }
}

fn literal(value: &Expr) -> syn::Result<Lit> {
    match value {
        Expr::Lit(literal) => Ok(literal.lit.clone()),
        other => Err(Error::new_spanned(other, "expected a literal")),
    }
}

fn expand(arguments: &Arguments, function: &ItemFn) -> syn::Result<Tokens> {
    let signature = &function.sig;
    let (name, attributes, name_string) = (&signature.ident, &function.attrs, signature.ident.to_string());
    let check = if signature.asyncness.is_some() {
        expand_scripted(arguments, function)?
    } else {
        expand_generated(arguments, function)?
    };
    let features = enabled_features();
    Ok(quote! {
        #(#attributes)*
        #[::core::prelude::v1::test]
        fn #name() {
            let location = ::schism::harness::TestLocation {
                module: ::core::module_path!(),
                function: #name_string,
                package: ::core::env!("CARGO_PKG_NAME"),
                manifest_dir: ::core::env!("CARGO_MANIFEST_DIR"),
                file: ::core::file!(),
                features: &[#(#features),*],
            };
            #check
        }
    })
}

/// Returns the enabled features of the package that is being compiled. Cargo lists them only in the compiler's
/// arguments, as `--cfg feature="name"`, and a procedural macro runs in the compiler's process.
fn enabled_features() -> Vec<String> {
    let arguments = std::env::args_os().filter_map(|argument| argument.into_string().ok());
    arguments
        .filter_map(|argument| Some(argument.strip_prefix("feature=\"")?.strip_suffix('"')?.to_owned()))
        .collect()
}

/// Expands a scripted (async) test.
fn expand_scripted(arguments: &Arguments, function: &ItemFn) -> syn::Result<Tokens> {
    let Arguments {
        scenario,
        nodes,
        service,
        settings,
    } = arguments;
    let signature = &function.sig;
    let (Some(FnArg::Typed(cluster)), 1) = (signature.inputs.first(), signature.inputs.len()) else {
        let help = "an async test must take exactly one argument: async fn name(cluster: Cluster<MyService>)";
        return Err(Error::new_spanned(signature, help));
    };
    if let (Some(_), Some(nodes)) = (scenario, nodes) {
        return Err(Error::new_spanned(
            nodes,
            "`nodes` cannot be combined with `scenario`, which defines the nodes",
        ));
    }
    let code = ItemFn {
        attrs: Vec::new(),
        ..function.clone()
    };
    let factory = match service {
        Some(service) => quote!(|| #service),
        // Report a missing `Default` implementation at the type of the argument.
        None => quote_spanned!(cluster.ty.span()=> ::core::default::Default::default),
    };
    let scenario = scenario.as_deref().unwrap_or_default();
    let nodes = nodes.as_ref().map_or(Ok(3), LitInt::base10_parse::<u16>)?;
    let name = &signature.ident;
    Ok(quote! {
        #code
        ::schism::harness::TestSettings {
            #(#settings,)* ..::schism::harness::TestSettings::new_scripted(location, #scenario, #nodes)
        }.run_scripted(#factory, #name);
    })
}

/// Expands a test whose function returns the system under test.
fn expand_generated(arguments: &Arguments, function: &ItemFn) -> syn::Result<Tokens> {
    let Arguments {
        scenario,
        nodes,
        service,
        settings,
    } = arguments;
    let signature = &function.sig;
    if let Some(input) = signature.inputs.first() {
        return Err(Error::new_spanned(
            input,
            "the function must not take arguments; it creates a new service for each run",
        ));
    }
    if nodes.is_some() || service.is_some() {
        let help = "`nodes` and `service` require an async test: async fn name(cluster: Cluster<MyService>)";
        return Err(Error::new_spanned(signature, help));
    }
    let scenario = scenario.as_deref().unwrap_or("service");
    let ReturnType::Type(_, service) = &signature.output else {
        return Err(Error::new_spanned(
            signature,
            "the function must return the service under test",
        ));
    };
    let body = &function.block;
    Ok(quote! {
        fn service() -> #service #body
        ::schism::harness::TestSettings { #(#settings,)* ..::schism::harness::TestSettings::new(location, #scenario) }.run(service);
    })
}
