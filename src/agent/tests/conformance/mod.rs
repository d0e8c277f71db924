//! The conformance suite that both the fake and the real engine must pass.

/// Generates one test per case for each engine.
macro_rules! conformance {
    ($($case:ident),+ $(,)?) => {
        mod on_the_fake {
            use super::*;

            $(
                #[tokio::test]
                async fn $case() {
                    super::$case(&Subject::fake()).await;
                }
            )+
        }

        mod on_docker {
            use super::*;

            $(
                #[tokio::test]
                async fn $case() {
                    if let Some(subject) = Subject::docker().await {
                        super::$case(&subject).await;
                    }
                }
            )+
        }
    };
}

mod containers;
mod networks;
mod subject;
mod volumes;
