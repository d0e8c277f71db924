//! Builds the output of `nft -j list table` from rules in nft's own syntax, without running it.

/// Lines of `RULE => STATEMENTS`, recorded from nftables 1.0.6.
const RECORDED: &str = include_str!("nftables.txt");

/// One table, which is listed as a line of JSON.
#[derive(Debug)]
pub struct Table {
    /// The fields that name the table in each of its objects.
    owner: String,
    objects: Vec<String>,
}

impl Table {
    pub fn new(family: &str, name: &str) -> Self {
        Self {
            owner: format!(r#""family": "{family}", "table": "{name}""#),
            objects: vec![format!(
                r#"{{"table": {{"family": "{family}", "name": "{name}"}}}}"#
            )],
        }
    }

    /// Adds a filter chain on a hook, with one rule on each line of `rules`.
    pub fn base_chain(mut self, name: &str, hook: &str, policy: &str, rules: &str) -> Self {
        let owner = &self.owner;
        self.objects.push(format!(
            r#"{{"chain": {{{owner}, "name": "{name}", "type": "filter", "hook": "{hook}", "prio": 0, "policy": "{policy}"}}}}"#
        ));
        self.rules(name, rules)
    }

    /// Adds a chain that is only jumped to.
    pub fn chain(mut self, name: &str, rules: &str) -> Self {
        let owner = &self.owner;
        self.objects
            .push(format!(r#"{{"chain": {{{owner}, "name": "{name}"}}}}"#));
        self.rules(name, rules)
    }

    pub fn listing(&self) -> String {
        format!("{{\"nftables\": [{}]}}\n", self.objects.join(", "))
    }

    fn rules(mut self, chain: &str, rules: &str) -> Self {
        let owner = &self.owner;
        for rule in rules.lines().filter(|rule| !rule.is_empty()) {
            let mut recorded = RECORDED.lines();
            let statements = recorded
                .find_map(|line| line.strip_prefix(rule)?.strip_prefix(" => "))
                .unwrap_or_else(|| {
                    panic!("add the `expr` that `nft -j` lists for {rule:?} to nftables.txt")
                });
            self.objects.push(format!(
                r#"{{"rule": {{{owner}, "chain": "{chain}", "expr": {statements}}}}}"#
            ));
        }
        self
    }
}
