//! Syntax of the command that injects a fault, and the values of its arguments.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::client::ClientInjection;
use crate::fault::netem::{self, Clause};
use crate::link::Policy;
use crate::{FaultSpec, Links, NodeFault, NodeSelector, SelectorParser};
use kvraft_config::DiskFaultPolicy;
use kvraft_text::diagnostic::Diagnostic;
use kvraft_text::spanned::SpannedText;
use kvraft_text::units::parse_positive_duration;

pub struct FaultCommand {
    pub name: &'static str,
    /// Text for `--help`. Its first line is the summary.
    pub about: &'static str,
    pub examples: &'static str,
    pub arguments: &'static [Argument],
    pub body: Body,
}

impl FaultCommand {
    /// Returns netem's name for the command, if that differs.
    pub fn alias(&self) -> Option<&'static str> {
        (self.name == "dup").then_some("duplicate")
    }

    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || self.alias() == Some(name)
    }
}

pub enum Body {
    Fault(fn(&mut Values<'_>) -> Result<FaultSpec, Diagnostic>),
    /// Fault that may affect named clients.
    Clients(&'static (dyn Fn(&mut Values<'_>) -> Result<ParsedFault, Diagnostic> + Sync)),
    Group(&'static [FaultCommand]),
}

#[derive(Debug)]
pub enum ParsedFault {
    Nodes(FaultSpec),
    Clients(ClientInjection),
}

/// Function that turns the values of a command into its fault.
pub type Build<'b> = &'b dyn Fn(&mut Values<'_>) -> Result<ParsedFault, Diagnostic>;

/// Usage and help of an argument. The usage is `NODE`, `NODES...` or `--to SHARE`, and is in
/// brackets if the argument is optional: `[--all]`, or with a default, `[--every TIME=1s]`.
#[derive(Clone, Copy, Debug)]
pub struct Argument(pub &'static str, pub &'static str);

/// The nodes that a fault affects.
pub(super) const NODES: Argument = Argument(
    "NODES",
    "Affected nodes: IDs or regions, separated by commas, or leader, followers, majority, \
     minority, all",
);

impl Argument {
    fn words(self) -> impl Iterator<Item = &'static str> {
        self.0.trim_matches(['[', ']', '.']).split([' ', '='])
    }

    pub fn name(self) -> &'static str {
        self.words().next().unwrap_or_default()
    }

    /// Returns `None` for a flag.
    pub fn value_name(self) -> Option<&'static str> {
        self.words().find(|word| !word.starts_with("--"))
    }

    pub fn default(self) -> Option<&'static str> {
        self.words().nth(2)
    }

    pub fn takes_several_words(self) -> bool {
        self.0.trim_end_matches(']').ends_with("...")
    }

    pub fn is_required(self) -> bool {
        !self.0.starts_with('[')
    }
}

/// Values by the names of their arguments. Those that are required or have a default are present.
pub struct Values<'t> {
    pub texts: BTreeMap<&'static str, SpannedText<'t>>,
    pub selectors: &'t mut SelectorParser,
}

impl Values<'_> {
    pub fn has(&self, name: &str) -> bool {
        self.texts.contains_key(name)
    }

    pub fn get<T>(
        &self,
        name: &str,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<T, Diagnostic> {
        self.texts[name].parse(parse)
    }

    pub fn number<T: FromStr>(&self, name: &str) -> Result<T, Diagnostic> {
        self.get(name, |text| text.parse().map_err(|_| format!("`{text}` is not a valid number")))
    }

    pub fn millis(&self, name: &str) -> Result<u64, Diagnostic> {
        let time = self.get(name, parse_positive_duration)?;
        Ok(u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1))
    }

    pub fn groups(&mut self, name: &str) -> Result<Vec<Vec<NodeSelector>>, Diagnostic> {
        self.selectors.groups(self.texts[name])
    }

    pub fn nodes(&mut self, name: &str) -> Result<Vec<NodeSelector>, Diagnostic> {
        self.selectors.nodes(self.texts[name])
    }

    pub fn node(&mut self, name: &str) -> Result<NodeSelector, Diagnostic> {
        self.selectors.selector(self.texts[name])
    }

    /// Adds the argument `name` and the words of `NETEM` to the policy of the options.
    pub(super) fn netem(
        &mut self,
        command: Clause,
        name: &str,
        options: Policy,
    ) -> Result<Policy, Diagnostic> {
        let more = self.texts.get("NETEM").copied();
        netem::parse(command, self.texts[name], more, options)
    }

    pub fn on_links(&mut self, policy: Policy) -> Result<FaultSpec, Diagnostic> {
        let text = self.texts.get("LINKS").or(self.texts.get("--links"));
        let links = text.map_or(Ok(Links::All), |text| self.selectors.links(*text))?;
        Ok(FaultSpec::Link { links, policy })
    }

    pub fn on_nodes(&mut self, fault: NodeFault) -> Result<FaultSpec, Diagnostic> {
        Ok(FaultSpec::Node { nodes: self.nodes("NODES")?, fault })
    }

    pub fn on_disks(&mut self, policy: DiskFaultPolicy) -> Result<FaultSpec, Diagnostic> {
        self.on_nodes(NodeFault::Disk(policy))
    }
}
