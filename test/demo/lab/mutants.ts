/** Mechanical mutants of the reference solution: changed operators, numbers off by one, deleted statements, negated conditions. */
import { type ESTree, Visitor, parseSync } from 'rolldown/utils';
import { type Fixture, readSource } from './fixtures.ts';

const OPERATORS: Readonly<Record<string, readonly string[]>> = {
  '<': ['<=', '>'],
  '<=': ['<', '>'],
  '>': ['>=', '<'],
  '>=': ['>', '<'],
  '===': ['!=='],
  '!==': ['==='],
  '+': ['-'],
  '-': ['+'],
  '&&': ['||'],
  '||': ['&&'],
};

/** Returns the mutants. A name such as `stepDownStep: delete this.save();` does not change when other methods do. */
export function createMutants(): readonly Fixture[] {
  const source = readSource({ name: 'reference' });
  const mutants: Fixture[] = [];
  const quote = ({ start, end }: ESTree.Span): string => source.slice(start, end);
  let member = { name: '', start: 0, end: 0 };

  function addMutant(node: ESTree.Span, replacement: string): void {
    const before = source.slice(member.start, node.start);
    const after = source.slice(node.end, member.end);
    const line = `${before.split('\n').at(-1)}«${replacement}»${after.split('\n')[0]}`;
    const change = replacement === ';' ? `delete ${quote(node).split('\n')[0]}` : line;
    mutants.push({
      name: `${member.name}: ${change.trim().replaceAll(/\s+/g, ' ')}`,
      edits: [[quote(member), before + replacement + after]],
    });
  }
  function enterMember({ key, start, end }: ESTree.MethodDefinition | ESTree.PropertyDefinition): void {
    member = { name: quote(key), start, end };
  }
  function changeOperator({
    left,
    operator,
    right,
  }: {
    left: ESTree.Span;
    operator: string;
    right: ESTree.Span;
  }): void {
    const start = source.indexOf(operator, left.end);
    if (start >= right.start) throw new Error(`The operator ${operator} is not between its operands`);
    for (const other of OPERATORS[operator] ?? []) addMutant({ start, end: start + operator.length }, other);
  }

  new Visitor({
    MethodDefinition: enterMember,
    PropertyDefinition: enterMember,
    BinaryExpression: changeOperator,
    LogicalExpression(node) {
      changeOperator(node);
      // The neutral value removes one operand from the condition.
      const operands = [node.left, node.right].filter((operand) => operand.type !== 'LogicalExpression');
      for (const operand of operands) addMutant(operand, String(node.operator === '&&'));
    },
    Literal(node) {
      if (typeof node.value === 'boolean') addMutant(node, String(!node.value));
      // Larger numbers are durations, where a millisecond does not matter.
      if (typeof node.value !== 'number' || node.value > 2) return;
      addMutant(node, String(node.value + 1));
      addMutant(node, String(node.value - 1));
    },
    ExpressionStatement: (node) => addMutant(node, ';'),
    ReturnStatement: (node) => addMutant(node, ';'),
    IfStatement: ({ test }) => addMutant(test, `!(${quote(test)})`),
  }).visit(parseSync('reference.ts', source).program);

  return mutants.map((mutant, i) => {
    const earlier = mutants.slice(0, i).filter(({ name }) => name === mutant.name).length;
    return earlier === 0 ? mutant : { ...mutant, name: `${mutant.name} (${earlier + 1})` };
  });
}
