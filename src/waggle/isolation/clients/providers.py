"""The hosts and API keys of the model providers and clouds, which several clients can use."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

CloudName = Literal["aws", "google", "azure"]

KEY_PATTERN = (
    "(ANTHROPIC|OPENAI|AZURE|GEMINI|GOOGLE|VERTEX|OPENROUTER|MISTRAL|GROQ|XAI|DEEPSEEK|CEREBRAS"
    "|TOGETHER|FIREWORKS|MOONSHOT|DASHSCOPE|QWEN|ZAI|OLLAMA|LM_?STUDIO|LITELLM|COHERE|HF|HUGGING"
    "|CODEX)_"
)
"""Matches the API keys of model providers, for multi-provider clients and plain command lines."""
ANTHROPIC_HOSTS = ("api.anthropic.com", "platform.claude.com", "console.anthropic.com", "claude.ai")
OPENAI_HOSTS = ("api.openai.com", "auth.openai.com", "chatgpt.com")
GOOGLE_HOSTS = (
    "generativelanguage.googleapis.com", "cloudcode-pa.googleapis.com", "oauth2.googleapis.com",
)  # fmt: skip
ALIBABA_HOSTS = (
    "chat.qwen.ai", "portal.qwen.ai", "dashscope.aliyuncs.com", "dashscope-intl.aliyuncs.com",
    "coding.dashscope.aliyuncs.com", "coding-intl.dashscope.aliyuncs.com",
)  # fmt: skip
HOSTS_BY_KEY_PREFIX = {
    "ANTHROPIC": ANTHROPIC_HOSTS,
    "OPENAI": OPENAI_HOSTS,
    "GEMINI": GOOGLE_HOSTS,
    "GOOGLE": GOOGLE_HOSTS,
    "DASHSCOPE": ALIBABA_HOSTS,
    "OPENROUTER": ("openrouter.ai",),
    "MISTRAL": ("api.mistral.ai",),
    "GROQ": ("api.groq.com",),
    "XAI": ("api.x.ai",),
    "DEEPSEEK": ("api.deepseek.com",),
    "CEREBRAS": ("api.cerebras.ai",),
    "TOGETHER": ("api.together.xyz", "api.together.ai"),
    "FIREWORKS": ("api.fireworks.ai",),
    "MOONSHOT": ("api.moonshot.ai",),
    "ZAI": ("api.z.ai",),
    "COHERE": ("api.cohere.com",),
    "HF": ("router.huggingface.co",),
}
"""Each vendor's hosts, by the first word of the variables that hold its keys."""
ALL_HOSTS = tuple(dict.fromkeys(host for hosts in HOSTS_BY_KEY_PREFIX.values() for host in hosts))
"""For clients that work with many providers, and for plain command lines."""
CLOUD_HOSTS: Mapping[CloudName, tuple[str, ...]] = {
    "aws": (
        "bedrock-runtime.{}.amazonaws.com", "bedrock.{}.amazonaws.com", "bedrock-mantle.{}.api.aws",
        "sts.{}.amazonaws.com", "sts.amazonaws.com", "oidc.{}.amazonaws.com",
        "portal.sso.{}.amazonaws.com", "{}.signin.aws.amazon.com",
        "aws-external-anthropic.{}.api.aws",
    ),
    "google": (
        "{}-aiplatform.googleapis.com", "aiplatform.{}.rep.googleapis.com",
        "aiplatform.googleapis.com", "oauth2.googleapis.com", "sts.googleapis.com",
        "iamcredentials.googleapis.com", "claude.googleapis.com",
    ),
    "azure": (
        "{}.services.ai.azure.com", "{}.openai.azure.com", "{}.cognitiveservices.azure.com",
        "login.microsoftonline.com",
    ),
}  # fmt: skip
"""`{}` is a region or resource that the user set."""

IS_ON = "=(?i:1|true|yes|on)$"
"""Matches the end of a line `NAME=VALUE` that switches something on."""
CLOUD_SELECTORS_BY_MODEL: Mapping[CloudName, str] = {
    "aws": r"(?i:\w*model)=(bedrock|amazon-bedrock)/",
    "google": r"(?i:\w*model)=(vertex_ai\w*|google-vertex[\w-]*)/",
    "azure": r"(?i:\w*model)=azure\w*/",
}
"""The cloud selectors of clients that name a provider as in `provider/model`."""
