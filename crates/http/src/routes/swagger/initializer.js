window.onload = () => {
  window.ui = SwaggerUIBundle({
    // Relative, because a proxy may serve the node under a prefix.
    "url": "../openapi.json",
    "dom_id": "#swagger-ui",
    "deepLinking": true,
    "layout": "StandaloneLayout",
    "presets": [SwaggerUIBundle.presets.apis, SwaggerUIStandalonePreset],
    "plugins": [SwaggerUIBundle.plugins.DownloadUrl],
  });
};
