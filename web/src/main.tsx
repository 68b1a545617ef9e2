// Shared styles come first, so that those of components override them.
import "./styles/index.css";
import { render } from "preact";
import { App } from "./app";

const root = document.getElementById("app");
if (root) render(<App />, root);
