//! Typed access to Docker's `Privileges`, which a spec stores as the client sent them.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ContainerSpec;
use crate::nullable::{is_default, is_trivial, nullable};

/// The key in [`ContainerSpec::other`].
pub const KEY: &str = "Privileges";

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Privileges {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential_spec: Option<CredentialSpec>,
    #[serde(rename = "SELinuxContext", skip_serializing_if = "Option::is_none")]
    pub selinux: Option<SeLinuxContext>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seccomp: Option<SecurityProfile>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app_armor: Option<SecurityProfile>,
    #[serde(skip_serializing_if = "is_default")]
    pub no_new_privileges: bool,
}

/// The source of a Windows service account's credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialSpec {
    Config(String),
    File(String),
    Registry(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SeLinuxContext {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub disable: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub user: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub role: String,
    #[serde(
        rename = "Type",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub kind: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub level: String,
}

/// The settings of seccomp or of AppArmor.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SecurityProfile {
    #[serde(deserialize_with = "nullable")]
    pub mode: String,
    /// A custom seccomp profile, in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
}

impl SecurityProfile {
    pub fn with_mode(mode: &str) -> Self {
        Self {
            mode: mode.to_owned(),
            profile: None,
        }
    }
}

impl ContainerSpec {
    /// Parses the privileges. Each setting is read alone, so that a malformed one, which the first
    /// release accepted, does not turn off the others.
    pub fn privileges(&self) -> Privileges {
        let written = self.written_privileges();
        let mut sources = written["CredentialSpec"].as_object().into_iter().flatten();
        let source = sources.find(|(_, value)| !is_trivial(value));
        let source = source.map(|(key, value)| Value::from_iter([(key, value.clone())]));
        Privileges {
            credential_spec: source.and_then(|it| serde_json::from_value(it).ok()),
            selinux: serde_json::from_value(written["SELinuxContext"].clone()).ok(),
            seccomp: serde_json::from_value(written["Seccomp"].clone()).ok(),
            app_armor: serde_json::from_value(written["AppArmor"].clone()).ok(),
            no_new_privileges: written["NoNewPrivileges"] == true,
        }
    }

    /// Returns the privileges with their unknown keys, or null.
    pub fn written_privileges(&self) -> &Value {
        self.other.get(KEY).unwrap_or(&Value::Null)
    }

    pub fn set_privileges(&mut self, privileges: &Privileges) {
        if *privileges == Privileges::default() {
            self.other.remove(KEY);
        } else {
            self.other
                .insert(KEY.to_owned(), serde_json::json!(privileges));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn malformed_privilege_does_not_hide_the_others() {
        let mut spec = ContainerSpec::default();
        let written = json!({
            "CredentialSpec": {"Config": "", "File": "a.json"},
            "SELinuxContext": 7,
            "Seccomp": {"Mode": "unconfined"},
            "NoNewPrivileges": true,
        });
        spec.other.insert(KEY.to_owned(), written);
        let expected = Privileges {
            credential_spec: Some(CredentialSpec::File("a.json".to_owned())),
            seccomp: Some(SecurityProfile::with_mode("unconfined")),
            no_new_privileges: true,
            ..Privileges::default()
        };
        assert_eq!(spec.privileges(), expected);
        spec.set_privileges(&expected);
        assert_eq!(spec.privileges(), expected);
    }
}
