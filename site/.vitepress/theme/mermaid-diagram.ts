import { useData } from 'vitepress';
import { defineComponent, h, onMounted, ref, watch } from 'vue';

let renderCount = 0;

/** Draws a `mermaid` code block. Mermaid is large and needs a browser, so only pages with a diagram load it. */
export const MermaidDiagram = defineComponent({
  props: { source: { type: String, required: true } },
  setup(props) {
    const { isDark } = useData();
    const svg = ref('');
    const render = async (): Promise<void> => {
      const { default: mermaid } = await import('mermaid');
      mermaid.initialize({ startOnLoad: false, theme: isDark.value ? 'dark' : 'neutral' });
      svg.value = (await mermaid.render(`diagram-${renderCount++}`, props.source)).svg;
    };
    onMounted(render);
    watch(isDark, render);
    return () => h('div', { class: 'diagram', innerHTML: svg.value });
  },
});
