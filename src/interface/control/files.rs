//! Finds and writes secrets and configs, for code that treats both alike.

use std::sync::Arc;

use swarmr_spec::{ConfigId, ConfigSpec, SecretId, SecretSpec};
use swarmr_state::{File, FileSpec, FindError, Op, State};

/// The differences between secrets and configs.
pub trait FileObject: FileSpec<Id: Send + Sync> + Sized + Send + Sync + 'static {
    fn id(bits: u128) -> Self::Id;
    fn renamed(&self, name: &str) -> Self;
    fn newest(state: &State) -> Vec<Arc<File<Self>>>;
    fn find<'a>(state: &'a State, name: &str) -> Result<&'a File<Self>, FindError>;

    fn create(id: Self::Id, spec: Box<Self>) -> Op;
    fn update(id: Self::Id, version: u64, spec: Box<Self>) -> Op;
    fn renew(previous: Self::Id, version: u64, id: Self::Id, spec: Box<Self>) -> Op;
    fn remove(id: Self::Id) -> Op;
}

impl FileObject for ConfigSpec {
    fn id(bits: u128) -> ConfigId {
        ConfigId::from_bits(bits)
    }

    fn renamed(&self, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..self.clone()
        }
    }

    fn newest(state: &State) -> Vec<Arc<File<Self>>> {
        state.configs().cloned().collect()
    }

    fn find<'a>(state: &'a State, name: &str) -> Result<&'a File<Self>, FindError> {
        state.find_config(name).map(AsRef::as_ref)
    }

    fn create(id: ConfigId, spec: Box<Self>) -> Op {
        Op::CreateConfig { id, spec }
    }

    fn update(id: ConfigId, version: u64, spec: Box<Self>) -> Op {
        Op::UpdateConfig { id, version, spec }
    }

    fn renew(former: ConfigId, version: u64, id: ConfigId, spec: Box<Self>) -> Op {
        Op::RenewConfig {
            former,
            version,
            id,
            spec,
        }
    }

    fn remove(id: ConfigId) -> Op {
        Op::RemoveConfig { id }
    }
}

impl FileObject for SecretSpec {
    fn id(bits: u128) -> SecretId {
        SecretId::from_bits(bits)
    }

    fn renamed(&self, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..self.clone()
        }
    }

    fn newest(state: &State) -> Vec<Arc<File<Self>>> {
        state.secrets().cloned().collect()
    }

    fn find<'a>(state: &'a State, name: &str) -> Result<&'a File<Self>, FindError> {
        state.find_secret(name).map(AsRef::as_ref)
    }

    fn create(id: SecretId, spec: Box<Self>) -> Op {
        Op::CreateSecret { id, spec }
    }

    fn update(id: SecretId, version: u64, spec: Box<Self>) -> Op {
        Op::UpdateSecret { id, version, spec }
    }

    fn renew(former: SecretId, version: u64, id: SecretId, spec: Box<Self>) -> Op {
        Op::RenewSecret {
            former,
            version,
            id,
            spec,
        }
    }

    fn remove(id: SecretId) -> Op {
        Op::RemoveSecret { id }
    }
}
