//! The content of a kubeconfig file, and how a cluster is merged into it.

use std::path::Path;

use anyhow::{anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use swarmr_api_types::client::ClientCreated;
use swarmr_spec::text_file;

const LISTS: [&str; 3] = ["clusters", "users", "contexts"];

/// A kubeconfig: a map whose clusters, users and contexts are lists or null.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Kubeconfig(Value);

/// How to reach a cluster.
pub(crate) struct Server {
    /// The name of its entry. It has the cluster's ID, so that no other cluster's entry is replaced.
    pub(crate) name: String,
    /// `HOST:PORT`.
    pub(crate) address: String,
    pub(crate) ca: String,
}

impl Default for Kubeconfig {
    fn default() -> Self {
        Self(json!({"apiVersion": "v1", "kind": "Config"}))
    }
}

impl Kubeconfig {
    pub(crate) fn parse(bytes: &[u8]) -> anyhow::Result<Self> {
        let text = text_file::decode(bytes)?;
        let is_blank = |line: &str| matches!(line.trim().chars().next(), None | Some('#'));
        if text.lines().all(is_blank) {
            return Ok(Self::default());
        }
        let decoded = swarmr_kube_model::decode::body("application/yaml", text.as_bytes());
        let value = decoded.map_err(|status| anyhow!(status.message))?.value;
        if !value.is_object() || !(value["kind"].is_null() || value["kind"] == "Config") {
            bail!("it is not of the kind Config");
        }
        let is_list = |list: &&str| value[*list].is_null() || value[*list].is_array();
        match LISTS.into_iter().find(|list| !is_list(list)) {
            Some(list) => Err(anyhow!("{list} is not a list")),
            None => Ok(Self(value)),
        }
    }

    pub(crate) fn to_yaml(&self) -> String {
        swarmr_compose::to_yaml(&self.0)
    }

    pub(crate) fn to_json(&self) -> String {
        format!("{:#}\n", self.0)
    }

    pub(crate) fn current_context(&self) -> Option<&str> {
        self.0["current-context"]
            .as_str()
            .filter(|it| !it.is_empty())
    }

    /// Returns the client that `context` uses, if it has credentials under the server's present CA.
    pub(crate) fn client_of(&self, context: &str, server: &Server) -> Option<&str> {
        let context = &self.entry("contexts", context)?["context"];
        let cluster = &self.entry("clusters", &server.name)?["cluster"];
        let user = context["user"].as_str()?;
        self.entry("users", user)?;
        let is_current = context["cluster"] == server.name
            && cluster["certificate-authority-data"] == STANDARD.encode(&server.ca);
        let client = user.strip_suffix(&server.name)?.strip_suffix('@');
        client.filter(|_| is_current)
    }

    /// Points `context` at the server, and makes it current. Without a new client, it keeps its user.
    pub(crate) fn merge(&mut self, context: &str, server: &Server, client: Option<&ClientCreated>) {
        // Settings that the user added, such as a proxy or a default namespace, are kept.
        let cluster = self.settings("clusters", &server.name);
        cluster["server"] = format!("https://{}", server.address).into();
        cluster["certificate-authority-data"] = STANDARD.encode(&server.ca).into();
        self.settings("contexts", context)["cluster"] = server.name.as_str().into();
        self.0["current-context"] = context.into();
        let Some(created) = client else { return };
        let user = format!("{}@{}", created.client.name, server.name);
        *self.settings("users", &user) = json!({
            "client-certificate-data": STANDARD.encode(&created.certificate),
            "client-key-data": STANDARD.encode(&created.key),
        });
        let context = self.settings("contexts", context);
        context["user"] = user.into();
        let granted = &created.client.namespaces.0;
        let is_granted = |name: &str| granted.contains_key(name);
        if let Some(first) = granted.keys().next()
            && !is_granted(context["namespace"].as_str().unwrap_or("default"))
        {
            context["namespace"] = first.as_str().into();
        }
    }

    /// Has `context` use the files of a sign-in, which the next sign-in replaces.
    pub(crate) fn use_login(&mut self, context: &str, server: &Server, directory: &Path) {
        // No client's name can be this one.
        let user = format!("oidc:login@{}", server.name);
        let file = |name: &str| directory.join(name).display().to_string();
        *self.settings("users", &user) = json!({
            "client-certificate": file("cert.pem"),
            "client-key": file("key.pem"),
        });
        self.settings("contexts", context)["user"] = user.into();
    }

    fn entry(&self, list: &str, name: &str) -> Option<&Value> {
        let mut entries = self.0[list].as_array()?.iter();
        entries.find(|entry| entry["name"] == name)
    }

    /// Returns the map of settings of an entry, which is added if it is missing.
    fn settings(&mut self, list: &str, name: &str) -> &mut Value {
        let mut entries = match self.0[list].take() {
            Value::Array(entries) => entries,
            _ => Vec::new(),
        };
        let found = entries.iter().position(|entry| entry["name"] == name);
        let index = found.unwrap_or_else(|| {
            entries.push(json!({"name": name}));
            entries.len() - 1
        });
        self.0[list] = entries.into();
        let settings = &mut self.0[list][index][list.trim_end_matches('s')];
        if !settings.is_object() {
            *settings = json!({});
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::client::Client;
    use swarmr_spec::namespace::NamespaceRoles;
    use swarmr_spec::remote::ClientRole;
    use swarmr_spec::{ClientId, Timestamp};

    use super::*;

    const OTHER: &str = "\
apiVersion: v1
kind: Config
current-context: other
preferences: {}
clusters:
- name: other
  cluster: {server: 'https://other.example', insecure-skip-tls-verify: true}
users:
- name: other
  user: {token: '0123', exec: {args: ['--port', '80', 'yes'], env: null}}
contexts:
- {name: other, context: {cluster: other, user: other}}
- {name: swarmr, context: {cluster: other, user: other, namespace: shop}}
";

    fn server(ca: &str) -> Server {
        Server {
            name: "swarmr-1".to_owned(),
            address: "192.0.2.1:6443".to_owned(),
            ca: ca.to_owned(),
        }
    }

    fn client(namespaces: &[&str]) -> ClientCreated {
        let roles = namespaces.iter();
        let roles = roles.map(|name| ((*name).to_owned(), ClientRole::Operator));
        ClientCreated {
            addresses: Vec::new(),
            client: Client {
                id: ClientId::from_bits(1),
                name: "ci".to_owned(),
                role: ClientRole::Operator,
                namespaces: NamespaceRoles(roles.collect()),
                created_at: Timestamp(0),
                expires_at: Timestamp(1),
            },
            address: None,
            ca: "ca".to_owned(),
            certificate: "certificate".to_owned(),
            key: "key".to_owned(),
        }
    }

    #[test]
    fn other_clusters_survive_a_merge_with_their_types() {
        let windows = format!("\u{feff}{}", OTHER.replace('\n', "\r\n"));
        for text in [OTHER, &windows] {
            let before = Kubeconfig::parse(text.as_bytes()).unwrap();
            let mut merged = before.clone();
            merged.merge("swarmr", &server("ca"), Some(&client(&[])));
            let after = Kubeconfig::parse(merged.to_yaml().as_bytes()).unwrap();
            assert_eq!(after, merged);
            for list in LISTS {
                assert_eq!(after.entry(list, "other"), before.entry(list, "other"));
            }
            assert_eq!(after.0["users"][0]["user"]["token"], "0123");
            assert_eq!(after.current_context(), Some("swarmr"));
            assert_eq!(
                after.entry("contexts", "swarmr").unwrap()["context"],
                json!({"cluster": "swarmr-1", "user": "ci@swarmr-1", "namespace": "shop"})
            );
        }
    }

    #[test]
    fn credentials_are_reused_only_under_the_same_ca() {
        let mut config = Kubeconfig::parse(b"# empty\n").unwrap();
        assert_eq!(config.client_of("swarmr", &server("ca")), None);
        config.merge("swarmr", &server("ca"), Some(&client(&[])));
        assert_eq!(config.client_of("swarmr", &server("ca")), Some("ci"));
        assert_eq!(config.client_of("swarmr", &server("rotated")), None);
    }

    #[test]
    fn a_namespaced_client_starts_in_one_of_its_namespaces() {
        let mut config = Kubeconfig::default();
        config.merge("swarmr", &server("ca"), Some(&client(&["team"])));
        assert_eq!(config.0["contexts"][0]["context"]["namespace"], "team");
    }

    #[test]
    fn a_sign_in_replaces_the_client_of_a_context() {
        let mut config = Kubeconfig::default();
        config.merge("swarmr", &server("ca"), Some(&client(&[])));
        config.use_login("swarmr", &server("ca"), Path::new("/tls"));
        let user = config.0["contexts"][0]["context"]["user"].as_str().unwrap();
        assert_eq!(
            config.entry("users", user).unwrap()["user"],
            json!({"client-certificate": "/tls/cert.pem", "client-key": "/tls/key.pem"})
        );
    }

    #[test]
    fn other_files_are_refused() {
        for text in ["- a\n", "kind: Pod\n", "clusters: 3\n", "a: [\n"] {
            assert!(Kubeconfig::parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
